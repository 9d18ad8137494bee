// The difference between two values, line by line.

import { Notice, html, useLoaded } from "./ui.js";
import { t } from "./texts.js";
import { differing } from "./forms.js";
import { Covered } from "./value.js";
import { blanks } from "./visible.js";

const CELLS_MAX = 4_000_000; // of the table of common lines; beyond it, the whole middle counts as replaced

function lines(before, after) {
  const [a, b] = [before, after].map((text) => (text ? text.split("\n") : []));
  let head = 0;
  while (head < a.length && head < b.length && a[head] === b[head]) head += 1;
  let tail = 0;
  while (tail < a.length - head && tail < b.length - head && a[a.length - 1 - tail] === b[b.length - 1 - tail]) tail += 1;
  const same = (line) => ({ kind: "same", line });
  return [
    ...a.slice(0, head).map(same),
    ...middle(a.slice(head, a.length - tail), b.slice(head, b.length - tail)),
    ...a.slice(a.length - tail).map(same),
  ];
}

function middle(a, b) {
  const removed = a.map((line) => ({ kind: "removed", line }));
  const added = b.map((line) => ({ kind: "added", line }));
  if (!a.length || !b.length || a.length * b.length > CELLS_MAX) return [...removed, ...added];
  const width = b.length + 1;
  const common = new Uint32Array((a.length + 1) * width);
  for (let i = a.length - 1; i >= 0; i -= 1) {
    for (let j = b.length - 1; j >= 0; j -= 1) {
      common[i * width + j] =
        a[i] === b[j]
          ? common[(i + 1) * width + j + 1] + 1
          : Math.max(common[(i + 1) * width + j], common[i * width + j + 1]);
    }
  }
  const found = [];
  let i = 0;
  let j = 0;
  while (i < a.length || j < b.length) {
    if (i < a.length && j < b.length && a[i] === b[j]) {
      found.push({ kind: "same", line: a[i] });
      i += 1;
      j += 1;
    } else if (j === b.length || (i < a.length && common[(i + 1) * width + j] >= common[i * width + j + 1])) found.push(removed[i++]);
    else found.push(added[j++]);
  }
  return found;
}

const CONTEXT = 3;
const SHORT = 3; // lines that are shown, because a fold would save little
const LINES_MAX = 5000;
const SIGNS = { same: " ", added: "+", removed: "−" };

// The lines to show: changes, their neighbours, and the outer lines of indented ones, such as `spec:`. Others are folded.
function folded(all) {
  const near = all.map(() => false);
  const outer = [];
  all.forEach(({ kind, line }, at) => {
    const depth = line.search(/[^ ]|$/) + (/^ *- /.test(line) ? 1 : 0);
    while (outer.at(-1)?.depth >= depth) outer.pop();
    if (kind !== "same") {
      near.fill(true, Math.max(0, at - CONTEXT), at + CONTEXT + 1);
      for (const each of outer) near[each.at] = true;
    }
    outer.push({ depth, at });
  });
  for (let at = 0; at < near.length; at += 1) {
    let end = at;
    while (end < near.length && !near[end]) end += 1;
    if (end - at <= SHORT) near.fill(true, at, end);
    at = end;
  }
  return all.flatMap((each, at) => (near[at] ? [each] : near[at - 1] || at === 0 ? [{ kind: "fold" }] : []));
}

function Lines({ before, after }) {
  const { data, problem, loading } = useLoaded(() => differing(before, after), [before, after]);
  if (problem) return html`<${Notice} problem=${problem} />`;
  if (loading) return null;
  if (!data) return html`<p class="faint">${t("noDifference")}</p>`;
  const shown = folded(lines(...data.texts));
  const state = (text, kind) => !text && html`<span class=${kind}>${SIGNS[kind]} <i>${t(text === undefined ? "noKey" : "emptyValue")}</i></span>`;
  return html`<pre class=${`diff ${data.form}`} tabindex="0" aria-label=${t("difference")}>${state(data.texts[0], "removed")}${shown.slice(0, LINES_MAX).map(({ kind, line }) =>
    html`<span class=${kind}>${kind === "fold" ? "⋯" : [`${SIGNS[kind]} `, blanks(line)]}</span>`)}${shown.length > LINES_MAX &&
    html`<span class="fold">${t("andMore", { n: shown.length - LINES_MAX })}</span>`}${state(data.texts[1], "added")}</pre>`;
}

// Two values of a key as one, with removed and added lines marked. A key that does not exist has the value undefined.
export const Difference = ({ name, before, after }) => html`<${Covered} name=${name}><${Lines} before=${before} after=${after} /><//>`;
