// The permissions of the signed-in user, so that the screens offer only actions that the member accepts.

import { bytesOf, named } from "./names.js";

// Keys are compared as strings of their bytes. A letter above all bytes ends a prefix.
const ordered = (name) => Array.from(bytesOf(name), (byte) => String.fromCharCode(byte)).join("");
const ABOVE = "\u0100";

function interval(keys) {
  const key = ordered(named(keys));
  const start = key === "\0" && keys.open ? "" : key;
  if (keys.open || keys.prefix) return [start, keys.open ? ABOVE : start + ABOVE];
  return [start, ordered(named(keys, "end")) || `${start}\0`];
}

// The answer of /v1/me with its consequences.
export function withRights(me) {
  const isOn = me.console === "on";
  const writes = !isOn ? [] : me.root ? [["", ABOVE]] : me.writes.map(interval);
  const covers = (start, end) => writes.some(([first, last]) => first <= start && end <= last);
  return {
    ...me,
    mayManage: isOn && me.root,
    mayWriteAny: writes.length > 0,
    mayWrite: (name) => covers(ordered(name), `${ordered(name)}\0`),
    mayWriteFolder: (name) => covers(ordered(name), ordered(name) + ABOVE),
  };
}
