// Templates in which text stays what it is. Characters that are invisible, or that reorder their neighbours, are
// replaced by a mark with their code. `html` does so for every text of every page, so no screen can forget it.

import { h } from "./vendor/preact.js";
import htm from "./vendor/htm.js";
import { letters } from "./names.js";

const HIDDEN = /((?![ \t\n])[\p{Cc}\p{Cf}\p{Cs}\p{Z}\p{Default_Ignorable_Code_Point}\u2800])/u;
const HIDDEN_IN_NAMES = /([\t\n]|^ | (?= |\/?$)|(?<= ) )/; // in one part of a name
const TRAILING = /((?<![ \t])[ \t]+$)/m;
const PLAIN = new Set(["option", "textarea", "title"]); // elements without children
const SIGNS = { " ": "␣", "\t": "⇥", "\n": "↵", "\r": "CR" };
const MARKS_MAX = 5000; // elements for one text; further marks are plain text

function code(letter) {
  const point = letter.codePointAt(0);
  if (point >= 0xdc80 && point <= 0xdcff) return `\\x${(point - 0xdc00).toString(16)}`;
  return SIGNS[letter] ?? `U+${point.toString(16).toUpperCase().padStart(4, "0")}`;
}

const mark = (letter, at) => (at > MARKS_MAX ? `⟨${code(letter)}⟩` : h("span", { class: "odd" }, code(letter)));
const replaced = (text, pattern, by) => text.split(pattern).map((part, at) => (at % 2 ? by(part, at) : part));

function revealed(child) {
  if (Array.isArray(child)) return child.map(revealed);
  return typeof child === "string" && HIDDEN.test(child) ? replaced(child, HIDDEN, mark) : child;
}

export const html = htm.bind((type, props, ...children) =>
  h(type, props, ...(typeof type === "string" && !PLAIN.has(type) ? revealed(children) : children)),
);

// For places without elements: tooltips, labels and options.
export const plain = (text) => replaced(text, HIDDEN, (letter) => `⟨${code(letter)}⟩`).join("");

// Lines of a value, with the blanks at their ends marked.
export const blanks = (text) => replaced(text, TRAILING, (part, at) => (at > MARKS_MAX ? part : h("span", { class: "blank" }, part)));

// A name that is given as text. Each part between slashes has its own direction, so the parts keep their order.
export const Text = ({ of }) =>
  html`<span class="text" dir="ltr">${of.split(/(?<=\/)/).map((part) => {
    const marked = replaced(part.replace(/\/$/, ""), HIDDEN_IN_NAMES, mark);
    return html`<bdi>${marked}</bdi>${part.endsWith("/") ? "/" : ""}`;
  })}</span>`;

// A key or a folder.
export const Name = ({ of }) => html`<${Text} of=${letters(of)} />`;
