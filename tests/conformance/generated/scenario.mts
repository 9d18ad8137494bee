// Uses openapi-fetch with the types that openapi-typescript generates.
import createClient from "openapi-fetch";
import type { paths } from "./quorate.js";

declare const process: { argv: string[] };
const [baseUrl, token] = process.argv.slice(2);
const client = createClient<paths>({ baseUrl, headers: { Authorization: token } });
const asText = { bodySerializer: (body?: string) => body, headers: { "Content-Type": "text/plain" } };
const seen: Record<string, unknown> = {};

async function data<T>(call: Promise<{ data?: T; error?: unknown }>): Promise<T> {
  const { data, error } = await call;
  if (error) throw new Error(JSON.stringify(error));
  return data as T;
}

const path = { key: "typescript/a b" };
const first = await data(client.PUT("/v1/keys/{key}", { params: { path }, body: "one", ...asText }));
const header = { "If-Match": `"${first.mod_revision}"` };
await data(client.PUT("/v1/keys/{key}", { params: { path, header }, body: "two", ...asText }));
seen.created = first.created;
async function valueAt(revision: number) {
  const pair = await data(client.GET("/v1/keys/{key}", { params: { path, query: { revision } } }));
  return typeof pair === "string" ? pair : pair.value; // a string only with `raw`
}
seen.values = [await valueAt(first.mod_revision), await valueAt(0)];
const query = { prefix: "typescript/", since: first.mod_revision };
const changes = await data(client.GET("/v1/watch", { params: { query } }));
if (typeof changes === "string") throw new Error("a stream, though JSON was accepted");
seen.watched = changes.events.map((change) => change.value);
seen.undone = (await data(client.POST("/v1/undo", { body: { revision: changes.revision } }))).restored;

const body = { if: [{ key: "typescript/t", exists: false }], then: [{ put: "typescript/t", value: "1" }] };
const create = async () => (await data(client.POST("/v1/txn", { body }))).succeeded;
seen.succeeded = [await create(), await create()];
seen.imported = (await data(client.POST("/v1/import", { body: '{"typescript/i": "1"}', ...asText }))).added;

const lease = (await data(client.POST("/v1/leases", { body: { ttl: 600 } }))).id;
const held = { key: "typescript/held" };
await data(client.PUT("/v1/keys/{key}", { params: { path: held, query: { lease } }, body: "1", ...asText }));
seen.renewed = (await data(client.PUT("/v1/leases/{lease}", { params: { path: { lease } } }))).ttl;
const page = await data(client.GET("/v1/keys", { params: { query: { prefix: "typescript/" } } }));
seen.listed = page.keys.map((pair) => pair.key);
await data(client.DELETE("/v1/leases/{lease}", { params: { path: { lease } } }));
const { error } = await client.GET("/v1/keys/{key}", { params: { path: held } });
seen.problem = [error?.status, error?.type];

await data(client.PUT("/v1/keys/{key}", { params: { path }, body: "{}", ...asText }));
await data(client.PATCH("/v1/keys/{key}", { params: { path }, body: { replicas: 3 } }));
if (JSON.parse((await valueAt(0)) ?? "").replicas !== 3) throw new Error("the patch was lost");
// @ts-expect-error: a forgotten body would erase the value
void (() => client.PUT("/v1/keys/{key}", { params: { path } }));

seen.deleted = (await data(client.DELETE("/v1/keys/{key}", { params: { path: { key: "typescript/t" } } }))).deleted;
seen.members = (await data(client.POST("/v3/cluster/member/list", { body: {} }))).members?.map((each) => each.name);
console.log(JSON.stringify(seen));
