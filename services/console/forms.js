// The forms in which a value is shown and compared: Kubernetes, JSON, text and hex. None of them changes a digit.

import { decode, isKubernetes } from "./kubernetes.js";

const JSON_TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g;
const INDENT_MAX = 40;

export function isJson(text) {
  try {
    return /^\s*[[{]/.test(text) && Boolean(JSON.parse(text));
  } catch {
    return false;
  }
}

// Valid JSON with other white space. Numbers, escapes, the order of fields and repeated fields stay as they are written.
function indented(json) {
  let depth = 0;
  const newLine = () => `\n${"  ".repeat(Math.min(depth, INDENT_MAX))}`;
  return json.match(JSON_TOKENS).map((token) => {
    if (token === "{" || token === "[") depth += 1;
    else if (token === "}" || token === "]") {
      depth -= 1;
      return newLine() + token;
    } else if (token !== ",") return token === ":" ? ": " : token;
    return token + newLine();
  }).join("");
}

const HEX = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));

function hex(bytes) {
  const rows = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const part = Array.from(bytes.subarray(at, at + 16));
    const letters = part.map((byte) => (byte > 32 && byte < 127 ? String.fromCharCode(byte) : "·")).join("");
    rows.push(`${at.toString(16).padStart(6, "0")}  ${part.map((byte) => HEX[byte]).join(" ").padEnd(47)}  ${letters}`);
  }
  return rows.join("\n");
}

// The possible forms of a value, the most readable first.
export function formsOf({ bytes, text }) {
  return [...(isKubernetes(bytes) ? ["kubernetes"] : []), ...(text === null ? [] : isJson(text) ? ["json", "text"] : ["text"]), "hex"];
}

export async function inForm(value, form) {
  if (form === "kubernetes") return (await decode(value.bytes)) ?? hex(value.bytes);
  return form === "hex" ? hex(value.bytes) : form === "json" ? indented(value.text) : value.text;
}

// Two values in the most readable form in which they differ: {form, texts}. A missing value is undefined.
// The result is undefined only if the bytes are the same.
export async function differing(before, after) {
  const given = [before, after].filter(Boolean).map(formsOf);
  for (const form of given[0]?.filter((each) => given.at(-1).includes(each)) ?? []) {
    const texts = await Promise.all([before, after].map((value) => value && inForm(value, form)));
    if (texts[0] !== texts[1]) return { form, texts };
  }
  return undefined;
}

// The syntax that the editor checks at first.
export function syntaxOf(name, text) {
  if (/\.ya?ml$/.test(name)) return "yaml";
  if (name.endsWith(".json") || isJson(text)) return "json";
  return /^(---\s*\n|[\w.-]+:(\s*\n\s+\S| .*\n[\w.-]+:\s))/.test(text.replace(/^#.*\n/gm, "")) ? "yaml" : "text";
}

// The parser's message for a text that is not valid in this syntax.
export async function syntaxError(text, syntax) {
  const parse = syntax === "yaml" ? (await import("./vendor/yaml.js")).loadAll : syntax === "json" ? JSON.parse : String;
  try {
    parse(text);
    return undefined;
  } catch (error) {
    return error.message.split("\n")[0];
  }
}
