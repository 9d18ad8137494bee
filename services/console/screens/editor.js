// Dialogs that write a value. They check its syntax first, and never overwrite a concurrent change.

import { useMemo, useState } from "../vendor/hooks.js";
import { Confirm, Notice, STAY, html } from "../ui.js";
import { t } from "../texts.js";
import { api, get, keyPath } from "../api.js";
import { encodeText, isText, letters, textValue, valueOf } from "../names.js";
import { go } from "../route.js";
import { syntaxError, syntaxOf } from "../forms.js";
import { Difference } from "../diff.js";
import { Covered } from "../value.js";
import { Name } from "../visible.js";

const SYNTAXES = ["text", "json", "yaml"];

async function check(text, syntax) {
  const error = await syntaxError(text, syntax);
  if (error) throw new Error(t("invalid", { syntax: t(`form.${syntax}`), error }));
}

const Fields = ({ text, setText, syntax, setSyntax, rows, first }) => html`
  <label class="field">${t("value")}<textarea rows=${rows} spellcheck="false" data-first=${first} value=${text} onInput=${(event) => setText(event.target.value)}></textarea></label>
  <label class="check">${t("checkAs")}<select value=${syntax} onChange=${(event) => setSyntax(event.target.value)}>
    ${SYNTAXES.map((each) => html`<option value=${each}>${t(`form.${each}`)}</option>`)}</select></label>`;

// A browser's text field turns every line break into LF. Returns the break that restores the text, if there is one.
const lineBreakOf = (text) => (text === null ? undefined : ["\n", "\r\n"].find((each) => text.replace(/\r\n?|\n/g, each) === text));

// Edit, show the difference, then save on condition that the key is unchanged. Otherwise, the other change is shown too.
export function Edit({ name, pair, close, changed }) {
  const [base, setBase] = useState(pair);
  const before = useMemo(() => valueOf(pair), []);
  const theirs = useMemo(() => valueOf(base), [base]);
  const lineBreak = lineBreakOf(before.text);
  const [text, setText] = useState(before.text ?? "");
  const [syntax, setSyntax] = useState(() => syntaxOf(name, text));
  const [file, setFile] = useState();
  const [draft, setDraft] = useState();
  const preview = async () => {
    if (lineBreak) {
      await check(text, syntax);
      setDraft(textValue(text.replace(/\r?\n/g, lineBreak)));
    } else setDraft({ bytes: new Uint8Array(await file.arrayBuffer()), text: null });
    return STAY;
  };
  const save = async () => {
    try {
      await api("PUT", keyPath("keys", name, base.lease ? `lease=${base.lease}` : ""), draft.bytes, { headers: { "If-Match": `"${base.mod_revision}"` } });
      changed();
    } catch (problem) {
      if (problem.status === 412) setBase(await get(keyPath("keys", name)));
      throw problem;
    }
  };
  return html`<${Confirm} title=${t("editKey", { key: html`<${Name} of=${name} />` })} wide close=${close} action=${draft ? t("save") : t("seeChange")} act=${draft ? save : preview}>
    ${base !== pair && html`<${Notice} level="warning">${t("conflict")}<//>
      <section class="theirs"><h3>${t("theirs")}</h3><${Difference} name=${name} before=${before} after=${theirs} /></section><h3>${t("yours")}</h3>`}
    ${draft
      ? html`<${Difference} name=${name} before=${theirs} after=${draft} />
          <button type="button" class="quiet" onClick=${() => setDraft()}>← ${t("editMore")}</button>`
      : lineBreak
        ? html`<${Covered} name=${name}><${Fields} rows="16" first ...${{ text, setText, syntax, setSyntax }} /><//>`
        : html`<label class="field">${t("replaceByFile")}<input type="file" required onChange=${(event) => setFile(event.target.files[0])} /></label>`}
  <//>`;
}

export function NewKey({ prefix, close, changed }) {
  const [name, setName] = useState(isText(prefix) && !/%0[AD]/.test(prefix) ? letters(prefix) : ""); // a field cannot hold other names
  const [text, setText] = useState("");
  const [chosen, setSyntax] = useState();
  const [ttl, setTtl] = useState("");
  const syntax = chosen ?? (/^\s*\{/.test(text) ? "json" : syntaxOf(name, text));
  return html`<${Confirm} title=${t("newKey")} action=${t("create")} close=${close} act=${async () => {
    await check(text, syntax);
    await api("PUT", keyPath("keys", encodeText(name), ttl && `ttl=${Number(ttl)}`), text, { headers: { "If-None-Match": "*" } });
    changed();
    go("key", encodeText(name));
  }}>
    <label class="field">${t("key")}<input required value=${name} data-first autocomplete="off" spellcheck="false" onInput=${(event) => setName(event.target.value)} /></label>
    <${Fields} rows="8" ...${{ text, setText, syntax, setSyntax }} />
    <label class="field">${t("ttlOptional")}<input type="number" min="1" value=${ttl} onInput=${(event) => setTtl(event.target.value)} /></label>
  <//>`;
}
