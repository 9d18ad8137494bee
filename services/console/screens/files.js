// Keys out to a file and in from one. Both dialogs show the effect first. `name` is the folder; empty for all keys.

import { useState } from "../vendor/hooks.js";
import { Confirm, Curl, Notice, STAY, html, useLoaded } from "../ui.js";
import { t } from "../texts.js";
import { api, curl, download, get } from "../api.js";
import { field, named } from "../names.js";
import { Name } from "../visible.js";
import { Restore } from "./restore.js";

const SHOWN_MAX = 20; // keys of a preview, at first
const SENT_BYTES_MAX = 64 << 20; // the member refuses far less; this spares the browser from reading a huge file
const TYPED_ABOVE = 100; // deleted keys

export function ExportKeys({ name, close }) {
  const { data, problem } = useLoaded((signal) => get(`/keys?prefix=${name}&limit=${SHOWN_MAX}&keys_only=true`, signal), []);
  const [format, setFormat] = useState("json");
  const path = `/export?format=${format}&revision=${data?.revision}&prefix=${name}`;
  return html`<${Confirm} title=${t("exportTitle")} action=${t("download")} close=${close} idle=${!data} act=${() => download(path)}>
    ${problem && html`<${Notice} problem=${problem} />`}
    ${data && html`<p>${t("exportHint", { n: data.count, revision: data.revision })}</p>
      <ul class="names">${data.keys.map((key) => html`<li><${Name} of=${named(key)} /></li>`)}
        ${data.count > data.keys.length && html`<li class="faint">${t("andMore", { n: data.count - data.keys.length })}</li>`}</ul>
      <label class="field">${t("format")}<select value=${format} onChange=${(event) => setFormat(event.target.value)}>
        <option value="json">JSON</option><option value="yaml">YAML</option></select></label>
      <${Curl} line=${`${curl("GET", path)} -fOJ`} />`}
  <//>`;
}

export function ImportKeys({ name, close, changed }) {
  const [content, setContent] = useState();
  const [prune, setPrune] = useState(false);
  const [newer, setNewer] = useState(""); // "keep" or "overwrite": keys that were changed after the file was made
  const [done, setDone] = useState();
  const [undoes, setUndoes] = useState(false);
  const [shown, setShown] = useState(SHOWN_MAX);
  const path = (more) => `/import?prune=${prune}&${newer && `newer=${newer}&`}${more}${name && `&prefix=${name}`}`;
  const preview = useLoaded(async (signal) => content && { ...(await api("POST", path("dry_run=true"), content, { signal })), content, prune, choice: newer }, [content, prune, newer]);
  const data = !preview.problem && preview.data?.content === content && preview.data?.prune === prune && preview.data?.choice === newer ? preview.data : undefined;
  const choose = async ({ target }) => {
    setNewer("");
    setContent(target.files[0] && new Uint8Array(await target.files[0].slice(0, SENT_BYTES_MAX).arrayBuffer()));
  };
  const count = data?.differences.length ?? 0;
  const undecided = !newer && data?.differences.some((each) => each.newer && each.change !== "added");
  if (undoes) {
    const wanted = done.revision === done.revision_before + 1 ? { revision: done.revision } : { ...field("prefix", done.prefix), to: done.revision_before };
    return html`<${Restore} wanted=${wanted} title=${t("importUndo")} close=${close} changed=${changed} />`;
  }
  if (done) {
    return html`<${Confirm} title=${t("importTitle")} close=${close} idle><p role="status">${t("importDone", { counts: t("importCounts", done) })}</p>
      ${done.undo && html`<p><button type="button" onClick=${() => setUndoes(true)}>${t("importUndo")}</button></p>`}<//>`;
  }
  return html`<${Confirm} title=${t("importTitle")} action=${t("importN", { n: count })} close=${close} idle=${preview.loading || !count || undecided}
    danger=${data?.deleted > 0} typed=${data?.deleted > TYPED_ABOVE ? String(data.deleted) : ""} act=${async () => {
      try {
        setDone({ ...(await api("POST", path(`previewed=${data.revision}`), content)), prefix: common(data.differences.map((each) => named(each))) });
      } catch (failed) {
        preview.reload();
        throw failed;
      } finally {
        changed();
      }
      return STAY;
    }}>
    <label class="field">${t("importFile")}<input type="file" data-first onChange=${choose} /></label>
    <p class="faint">${t("importHint")}</p>
    <label class="check"><input type="checkbox" checked=${prune} onChange=${(event) => setPrune(event.target.checked)} />${t(name ? "pruneFolder" : "pruneExport")}</label>
    ${(newer || data?.newer > 0) && html`<label class="field">${t("importNewer")}<select value=${newer} onChange=${(event) => setNewer(event.target.value)}>
      <option value="">${t("importChoose")}</option><option value="keep">${t("importKeep")}</option><option value="overwrite">${t("importOverwrite")}</option></select></label>`}
    ${data?.warnings?.map((warning) => html`<p class="notice warning">${warning}</p>`)}
    ${content && preview.loading ? html`<p class="faint">${t("working")}</p>` : preview.problem && html`<${Notice} problem=${preview.problem} />`}
    ${data && html`<p role="status">${count || data.newer ? t("importCounts", data) : t("importNothing")} ${data.left_out > 0 && t("importLeftOut", { n: data.left_out })}</p>`}
    ${count > 0 && html`<ul class="names">${gravestFirst(data.differences).slice(0, shown).map((each) => html`<li>
      <span class=${`mark ${each.change}`}>${t(`import.${each.change}`)}</span> <${Name} of=${named(each)} />
      ${each.newer && html` <span class="mark deleted">${t("importIsNewer")}</span>`}</li>`)}</ul>
      ${count > shown && html`<button type="button" class="quiet" onClick=${() => setShown(shown * 5)}>${t("andMore", { n: count - shown })}</button>`}
      <${Curl} line=${`${curl("POST", path(`previewed=${data.revision}`))} --data-binary @FILE`} />`}
  <//>`;
}

const gravestFirst = (all) => [true, undefined].flatMap((newer) =>
  ["deleted", "changed", "added"].flatMap((change) => all.filter((each) => each.newer === newer && each.change === change)));

// The longest prefix of all names that does not end inside the code of a byte.
function common(names) {
  let prefix = names[0];
  for (const name of names) while (!name.startsWith(prefix)) prefix = prefix.slice(0, -1);
  return prefix.replace(/%.?$/, "");
}
