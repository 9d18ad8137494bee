// Decodes objects that Kubernetes stores, protobuf after "k8s\0", into lines like those of `kubectl get -o yaml`.
// Fields without a known name show their number. The table of names is loaded with the first object.

import { toBase64 } from "./names.js";

const MAGIC = [0x6b, 0x38, 0x73, 0];
const DEPTH_MAX = 40;
const NOTHING = new Uint8Array();
const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

export const isKubernetes = (bytes) => MAGIC.every((byte, at) => bytes[at] === byte);

// [field, value] pairs: numbers as BigInt, fields with a length as bytes; null if the bytes are no message.
function fields(bytes) {
  if (!(bytes instanceof Uint8Array)) return null;
  const found = [];
  let at = 0;
  const varint = () => {
    let value = 0n;
    for (let shift = 0n; shift < 70n && at < bytes.length; shift += 7n) {
      const byte = bytes[at++];
      value |= BigInt(byte & 127) << shift;
      if (byte < 128) return BigInt.asIntN(64, value);
    }
    return null;
  };
  while (at < bytes.length) {
    const tag = varint();
    if (tag === null || tag < 8n || tag >> 3n > 20000n) return null;
    const kind = Number(tag & 7n);
    const value = kind === 0 || kind === 2 ? varint() : { 1: 8n, 5: 4n }[kind] ?? null;
    if (value === null || (kind && (value < 0n || at + Number(value) > bytes.length))) return null;
    found.push([Number(tag >> 3n), kind ? bytes.subarray(at, (at += Number(value))) : value]);
  }
  return found;
}

const byNumber = (bytes) => new Map(fields(bytes) ?? []);

function text(bytes = NOTHING) {
  try {
    const found = utf8.decode(bytes);
    return /[\0-\x08\x0e-\x1f]/.test(found) ? null : found;
  } catch {
    return null;
  }
}

function time(parts) {
  const date = new Date(Number(parts.get(1)) * 1000);
  if (Number.isNaN(date.getTime())) return parts.size ? null : "";
  const fraction = parts.get(2) ? `.${String(parts.get(2)).padStart(9, "0").replace(/000$/, "")}` : "";
  return `${date.toISOString().slice(0, -5)}${fraction}Z`;
}

// Messages that Kubernetes shows as one word. Null: it is malformed.
const WORDS = {
  Duration: (parts) => `${parts.get(1) ?? 0}ns`,
  FieldsV1: (parts) => text(parts.get(1)),
  IntOrString: (parts) => (parts.get(1) ? text(parts.get(3)) : String(parts.get(2) ?? 0)),
  MicroTime: time,
  Quantity: (parts) => text(parts.get(1)),
  RawExtension: (parts) => text(parts.get(1)),
  Time: time,
};

const indented = (lines) => lines.map((line) => `  ${line}`);

// A value as a string, or as the lines of a message.
function decoded(value, type, messages, depth) {
  if (typeof value === "bigint") return type === "bool" ? String(value !== 0n) : String(value);
  const inner = depth < DEPTH_MAX && type !== "string" && type !== "bytes" && fields(value);
  if (inner && messages[type]) return message(inner, messages[type], messages, depth + 1);
  const word = inner && WORDS[type] ? WORDS[type](new Map(inner)) : text(value);
  return word ?? (inner ? message(inner, {}, messages, depth + 1) : `!!binary ${toBase64(value)}`);
}

function entry(head, value) {
  if (typeof value !== "string") return value.length ? [head, ...indented(value)] : [`${head} {}`];
  return value.includes("\n") ? [`${head} |`, ...indented(value.split("\n"))] : [`${head} ${value || '""'}`];
}

const item = (value) => (Array.isArray(value) && value.length ? [`- ${value[0]}`, ...indented(value.slice(1))] : entry("-", value));

function message(pairs, names, messages, depth) {
  return pairs.flatMap(([number, bytes], at) => {
    const [name, type, shape] = (names[number] ?? `field-${number}`).split(" ");
    const head = pairs[at - 1]?.[0] === number ? [] : [`${name}:`];
    if (shape === "map" && fields(bytes)) {
      const pair = byNumber(bytes);
      return [...head, ...indented(entry(`${text(pair.get(1))}:`, decoded(pair.get(2) ?? NOTHING, type, messages, depth)))];
    }
    const value = decoded(bytes, type, messages, depth);
    if (shape === "list") return [...head, ...item(value)];
    if (!name && Array.isArray(value)) return value;
    return value === "" && type ? [] : entry(`${name}:`, value); // Kubernetes stores unset strings and times as empty ones
  });
}

export async function decode(bytes) {
  const { KINDS, MESSAGES } = await import("./vendor/kubernetes-fields.js");
  const envelope = byNumber(bytes.subarray(MAGIC.length));
  const [apiVersion, kind] = [1, 2].map((number) => text(byNumber(envelope.get(1)).get(number)));
  const pairs = fields(envelope.get(2));
  if (!pairs) return null;
  const names = MESSAGES[KINDS[`${apiVersion} ${kind}`]] ?? { 1: "metadata meta.v1.ObjectMeta" };
  return [`apiVersion: ${apiVersion}`, `kind: ${kind}`, ...message(pairs, names, MESSAGES, 0)].join("\n");
}
