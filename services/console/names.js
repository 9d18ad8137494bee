// Keys as the console handles them: percent-encoded, so that any byte fits into addresses, requests and comparisons.
// Each key has one such form, and it contains no character that a shell or a URL interprets between single quotes.

const UNRESERVED = /^[A-Za-z0-9\-_.~!*()]$/;
const CHARACTER = /%[CD].%[89AB].|%E.(?:%[89AB].){2}|%F.(?:%[89AB].){3}|%../g; // candidates for UTF-8, else one byte
const encoder = new TextEncoder();

export const SLASH = "%2F";

export const fromBase64 = (text) => Uint8Array.from(atob(text), (letter) => letter.charCodeAt(0));

export function toBase64(bytes) {
  let text = "";
  for (let at = 0; at < bytes.length; at += 8192) text += String.fromCharCode(...bytes.subarray(at, at + 8192));
  return btoa(text);
}

const encodeBytes = (bytes) =>
  Array.from(bytes, (byte) => {
    const letter = String.fromCharCode(byte);
    return UNRESERVED.test(letter) ? letter : `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  }).join("");

export const encodeText = (text) => encodeURIComponent(text.toWellFormed()).replaceAll("'", "%27");

export const bytesOf = (name) =>
  Uint8Array.from((name.match(/%[0-9A-F]{2}|[^]/giu) ?? []).flatMap((part) => (/^%../.test(part) ? [parseInt(part.slice(1), 16)] : [...encoder.encode(part)])));

// The name for a part of an address, which anybody may have written.
export const canonical = (written) => encodeBytes(bytesOf(written));

// The field of an answer that contains either text or base64.
export const named = (row, field = "key") =>
  row[`${field}_base64`] === undefined ? encodeText(row[field] ?? "") : encodeBytes(fromBase64(row[`${field}_base64`]));

// The characters of a name. A byte that is not UTF-8 becomes a lone surrogate, U+DC80 to U+DCFF.
export const letters = (name) =>
  name.replace(CHARACTER, (part) => {
    try {
      return decodeURIComponent(part);
    } catch {
      return String.fromCharCode(...Array.from(bytesOf(part), (byte) => 0xdc00 + byte));
    }
  });

export const isText = (name) => letters(name).isWellFormed() && !name.includes("%00");

// For the body of a request: the field as text or base64.
export const field = (name, key) => (isText(key) ? { [name]: letters(key) } : { [`${name}_base64`]: toBase64(bytesOf(key)) });

// The folders on the way to a key or folder, the outermost first.
export const foldersOf = (name) =>
  Array.from(name.matchAll(SLASH), (slash) => name.slice(0, slash.index + SLASH.length)).filter((folder) => folder !== name);

export const isSecret = (name) => /(^|%2F)secrets%2F/.test(name);

export const textValue = (text) => ({ bytes: encoder.encode(text), text });

// The value of an answer as bytes and, if it is text, as text.
export const valueOf = (row) => (row.value_base64 === undefined ? textValue(row.value ?? "") : { bytes: fromBase64(row.value_base64), text: null });
