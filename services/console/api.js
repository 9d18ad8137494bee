// Requests to this member. The token of a signed-in user is stored for the tab and passed to new tabs, never in a cookie.

const BASE = new URL("../v1", import.meta.url).href; // relative, because a proxy may add a path prefix
const STORED = "quorate-token";
const tabs = new BroadcastChannel("quorate-session");
let token = sessionStorage.getItem(STORED);

tabs.onmessage = ({ data }) => {
  if (data.asks && token) tabs.postMessage({ token });
  if (data.leaves) leave();
  if (data.token !== undefined) keep(data.token);
};

let sessionChanged = () => {};

// `listener` is called when a user signs in or out, in any tab, or when the token has expired.
export function onSession(listener) {
  sessionChanged = listener;
}

function keep(value) {
  if (value === token) return;
  token = value;
  if (value) sessionStorage.setItem(STORED, value);
  else sessionStorage.removeItem(STORED);
  sessionChanged();
}

// The session of another tab, if one answers at once.
export async function inherit() {
  if (token) return;
  tabs.postMessage({ asks: true });
  await new Promise((done) => setTimeout(done, 80));
}

export const isSignedIn = () => Boolean(token);

export async function signIn(name, password) {
  const session = await api("POST", "/session", { name, password });
  keep(session.token);
  tabs.postMessage({ token });
}

const leave = () => location.replace("#/keys"); // an address may contain the name of a key

// After an expiry, the tabs keep their addresses for the next sign-in.
export function signOut(isExpired = false) {
  if (!isExpired) leave();
  keep(null);
  tabs.postMessage({ token: null, leaves: !isExpired });
}

export class Problem extends Error {
  constructor(facts, status) {
    super(facts.detail ?? facts.message ?? `HTTP ${status}`);
    this.facts = facts;
    this.status = status;
    this.kind = (facts.type ?? "").split(":").pop();
  }
}

async function checked(answer, sentToken) {
  if (answer.ok) return answer;
  const text = await answer.text();
  let facts;
  try {
    facts = JSON.parse(text);
  } catch {
    facts = { detail: `HTTP ${answer.status} ${answer.statusText}` }; // the page of a proxy
  }
  if (answer.status === 401 && sentToken && sentToken === token) signOut(true);
  throw new Problem(facts, answer.status);
}

async function request(method, path, { body, headers = {}, signal } = {}) {
  if (/\/\.\.?(\/|$)/.test(path.split("?")[0])) throw new Problem({ type: "dot-name" }, 0); // it would reach another route
  if (token) headers.Authorization = token;
  const options = { method, headers, signal, cache: "no-store", credentials: "same-origin" }; // with the client certificate
  if (body !== undefined) {
    const isRaw = typeof body === "string" || body instanceof Uint8Array;
    options.body = isRaw ? body : JSON.stringify(body);
    headers["Content-Type"] = isRaw ? "application/octet-stream" : "application/json";
  }
  return fetch(BASE + path, options).then(
    (answer) => checked(answer, headers.Authorization),
    () => Promise.reject(new Problem({ type: "unreachable" }, 0)),
  );
}

export async function api(method, path, body, options = {}) {
  const answer = await request(method, path, { ...options, body, headers: { Accept: "application/json", ...options.headers } });
  return answer.status === 204 ? null : answer.json();
}

export const get = (path, signal) => api("GET", path, undefined, { signal });

// Saves an answer as the file that it names. A link cannot carry the token, so the browser holds the file first.
export async function download(path) {
  const answer = await request("GET", path);
  const content = await answer.blob().catch(() => Promise.reject(new Problem({ type: "cut-off" }, 0)));
  const link = document.createElement("a");
  link.href = URL.createObjectURL(content);
  link.download = /filename="(.*)"/.exec(answer.headers.get("Content-Disposition"))?.[1] ?? "keys";
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

// The path of `keys` or `history` for one key. Browsers and proxies tidy up paths, so an unusual key is in the query.
export function keyPath(route, name, query = "") {
  const parts = name.split("%2F");
  if (parts.every((part) => /^[\w-][\w.-]*$/.test(part))) return `/${route}/${parts.join("/")}${query && `?${query}`}`;
  return `/${route}/?key=${name}${query && `&${query}`}`;
}

// Calls `tell` with each change as it happens, until the signal aborts or the connection ends.
export async function follow(path, tell, signal) {
  const answer = await request("GET", path, { headers: { Accept: "application/x-ndjson" }, signal });
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    const lines = (rest + value).split("\n");
    rest = lines.pop();
    for (const line of lines) if (line) tell(JSON.parse(line));
  }
}

const quoted = (word) => `'${word.replaceAll("'", "'\\''")}'`;
const escaped = (letter) => `\\u${letter.charCodeAt(0).toString(16).padStart(4, "0")}`;

// The same request as a shell command. Every word is quoted and printable ASCII.
export function curl(method, path, body, accept) {
  const parts = ["curl"];
  if (method !== "GET") parts.push("-X", method);
  if (accept) parts.push("-NH", quoted(`Accept: ${accept}`));
  if (token) parts.push('-H "Authorization: $TOKEN"');
  if (body !== undefined) parts.push("-d", quoted(JSON.stringify(body).replace(/[^ -~]/g, escaped)));
  parts.push(quoted(BASE + path.replace(/prefix=.*/, (query) => (query.includes("..") ? query : query.replaceAll("%2F", "/")))));
  return parts.join(" ");
}
