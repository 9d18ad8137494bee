// Shows values. Every value on any screen is inside `Covered`, which hides secrets until a click.

import { useState } from "./vendor/hooks.js";
import { Notice, html, number, size, useLoaded } from "./ui.js";
import { t } from "./texts.js";
import { isSecret, letters } from "./names.js";
import { formsOf, inForm } from "./forms.js";
import { Text, blanks } from "./visible.js";

const COLOURED_MAX = 256 * 1024;
const SHOWN_MAX = 1024 * 1024;
const GLIMPSE_MAX = 160;
const TOKENS = /("[^"\\]*(?:\\.[^"\\]*)*")(:)?|-?\d[\d.eE+-]*|true|false|null/g;

export function Covered({ name, small, children }) {
  const [opened, open] = useState();
  if (!isSecret(name) || opened === name) return children;
  return html`<button type="button" class=${small ? "cover small" : "cover"} onClick=${() => open(name)}>${t("covered")}</button>`;
}

function coloured(json) {
  const found = [];
  let at = 0;
  for (const match of json.matchAll(TOKENS)) {
    const kind = match[1] ? (match[2] ? "name" : "string") : "literal";
    found.push(json.slice(at, match.index), html`<span class=${kind}>${match[1] ?? match[0]}</span>`, match[2] ?? "");
    at = match.index + match[0].length;
  }
  return [...found, json.slice(at)];
}

function Content({ value, form }) {
  const { data, problem } = useLoaded(async () => ({ form, text: await inForm(value, form) }), [value.text ?? value.bytes.length, form]);
  if (problem) return html`<${Notice} problem=${problem} />`;
  if (!data) return null;
  const { text } = data;
  const content = data.form === "json" && text.length < COLOURED_MAX ? coloured(text) : blanks(text.slice(0, SHOWN_MAX));
  return html`<pre class=${`content ${text.endsWith("\n") ? "ends-line" : ""}`} tabindex="0" aria-label=${t("value")}>${text
    ? content : html`<i class="faint">${t("emptyValue")}</i>`}${text.length > SHOWN_MAX && html`<i class="faint line">${t("cut")}</i>`}</pre>`;
}

// Give it a new `key` for each new value.
export function Value({ value, name }) {
  const possible = formsOf(value);
  const [form, choose] = useState(possible[0]);
  const save = () => {
    const link = document.createElement("a");
    link.href = URL.createObjectURL(new Blob([value.bytes], { type: "application/octet-stream" }));
    link.download = letters(name).split("/").pop().replace(/[^\w.-]/g, "_") || "value";
    link.click();
    setTimeout(() => URL.revokeObjectURL(link.href), 1000);
  };
  return html`<div class="value">
    <div class="bar">
      <div class="choices" role="group" aria-label=${t("shownAs")}>
        ${possible.map((each) => html`<button type="button" aria-pressed=${each === form ? "true" : "false"} onClick=${() => choose(each)}>${t(`form.${each}`)}</button>`)}
      </div>
      <span class="faint" title=${`${number(value.bytes.length)} B`}>${size(value.bytes.length)}</span>
      <button type="button" class="quiet" onClick=${save}>${t("download")}</button>
    </div>
    <${Covered} name=${name}><${Content} value=${value} form=${form} /><//>
  </div>`;
}

// The beginning of a value, for a row of a table.
export function Glimpse({ value, name }) {
  const { bytes, text } = value;
  const start = text && Array.from(text.slice(0, 2 * GLIMPSE_MAX)).slice(0, GLIMPSE_MAX).join("");
  return html`<${Covered} name=${name} small>${start
    ? html`<span class="path"><${Text} of=${start} />${start !== text && "…"}</span>`
    : html`<i class="faint">${bytes.length ? `${t(formsOf(value)[0] === "kubernetes" ? "form.kubernetes" : "binary")}, ${size(bytes.length)}` : t("emptyValue")}</i>`}<//>`;
}
