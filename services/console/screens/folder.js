// A folder: its keys with their values, and actions for all of them.

import { useState } from "../vendor/hooks.js";
import { Confirm, Curl, Notice, STAY, Table, html, useLoaded } from "../ui.js";
import { t } from "../texts.js";
import { api, curl, get, keyPath } from "../api.js";
import { named, valueOf } from "../names.js";
import { address } from "../route.js";
import { Glimpse } from "../value.js";
import { Name } from "../visible.js";
import { ExportKeys, ImportKeys } from "./files.js";
import { Title } from "./key.js";
import { RestoreFolder } from "./restore.js";

const PAGE = 25; // rows; each key among them costs a request

export function Folder({ name, me, changed }) {
  const [cursors, setCursors] = useState([""]); // of the pages up to the one that is shown
  const { data, problem, reload } = useLoaded((signal) => get(`/tree?prefix=${name}&limit=${PAGE}&cursor=${cursors.at(-1)}`, signal), [name, cursors]);
  const [deletes, setDeletes] = useState(false);
  const [restores, setRestores] = useState(false);
  const [Transfer, setTransfer] = useState();
  const done = () => {
    reload();
    changed();
  };
  return html`<article>
    <${Title} name=${name} />
    ${problem && html`<${Notice} problem=${problem} />`}
    <div class="actions">
      ${data && html`<p class="big">${t("keysBelow", { n: data.total })}</p>`}<span class="space"></span>
      <a class="button" href=${`#/changes//${name}`}>${t("followChanges")}</a>
      ${data?.total > 0 && !data.partial && html`<button type="button" onClick=${() => setTransfer(() => ExportKeys)}>${t("export")}</button>`}
      ${data && me.mayWriteFolder(name) && html`<button type="button" onClick=${() => setTransfer(() => ImportKeys)}>${t("import")}</button>
        <button type="button" onClick=${() => setRestores(true)}>${t("restoreAsOf")}</button>
        ${name && data.total > 0 && html`<button type="button" class="danger quiet" onClick=${() => setDeletes(true)}>${t("deleteFolder")}</button>`}`}
    </div>
    ${data?.children.length > 0 && html`<${Table} label=${t("folder")} heads=${["name", "value"]} kind="listing">${data.children.map((child) => {
      const path = named(child, "path");
      return html`<tr key=${`${path}/${child.mod_revision}`}>
        <td class="path"><a href=${address(child.folder ? "folder" : "key", path)}><${Name} of=${path.slice(name.length) || path} /></a></td>
        <td>${child.folder ? html`<span class="faint">${t("keysBelow", { n: child.keys })}</span>` : html`<${Stored} name=${path} />`}</td></tr>`;
    })}<//>`}
    ${(cursors.length > 1 || data?.next) && html`<p class="actions">
      <button type="button" disabled=${cursors.length === 1} onClick=${() => setCursors(cursors.slice(0, -1))}>← ${t("previous")}</button>
      <button type="button" disabled=${!data?.next || data.next === cursors.at(-1)} onClick=${() => setCursors([...cursors, data.next])}>${t("next")} →</button></p>`}
    <${Curl} line=${curl("GET", `/keys?prefix=${name}`)} />
    ${deletes && html`<${DeleteFolder} name=${name} close=${() => setDeletes(false)} changed=${done} />`}
    ${Transfer && html`<${Transfer} name=${name} close=${() => setTransfer()} changed=${done} />`}
    ${restores && html`<${RestoreFolder} name=${name} now=${data.revision} close=${() => setRestores(false)} changed=${done} />`}
  </article>`;
}

function Stored({ name }) {
  const { data, problem } = useLoaded((signal) => get(keyPath("keys", name), signal), []);
  return problem ? html`<${Notice} problem=${problem} level="note" />` : data && html`<${Glimpse} name=${name} value=${valueOf(data)} />`;
}

function DeleteFolder({ name, close, changed }) {
  const { data, problem } = useLoaded((signal) => api("DELETE", `/keys?prefix=${name}&dry_run=true`, undefined, { signal }), [name]);
  return html`<${Confirm} title=${t("deleteFolder")} danger action=${t("deleteN", { n: data?.deleted ?? 0 })} close=${close}
    typed=${data?.deleted > 100 ? String(data.deleted) : ""} act=${async () => {
      if (!data) return STAY;
      await api("DELETE", `/keys?prefix=${name}&expect=${data.deleted}`);
      changed();
    }}>
    ${problem && html`<${Notice} problem=${problem} />`}
    ${data && html`<p>${t("theseGo", { n: data.deleted })}</p><ul class="names">${data.keys.map((key) => html`<li><${Name} of=${named(key)} /></li>`)}
      ${data.deleted > data.keys.length && html`<li class="faint">${t("andMore", { n: data.deleted - data.keys.length })}</li>`}</ul>`}
  <//>`;
}
