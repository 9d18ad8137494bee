// The continuous backup: the periods that can be restored, and buttons for a full backup and a trial restore.

import { useState } from "../vendor/hooks.js";
import { Curl, Notice, Table, clock, duration, html, number, size, useLoaded } from "../ui.js";
import { t } from "../texts.js";
import { api, curl, get } from "../api.js";
import { Text } from "../visible.js";

export function Backups({ mayManage, reloadStatus }) {
  const { data, problem, reload } = useLoaded((signal) => get("/backups", signal), []);
  const [result, setResult] = useState();
  const run = (path, shown) => async () => {
    setResult({ isRunning: true });
    setResult(await api("POST", path).then(shown, (failure) => ({ problem: failure })));
    reload();
    reloadStatus();
  };
  const stored = (answer) => ({ text: t("backupStored", { revision: answer.revision }) });
  const verified = (answer) => (answer.problems.length ? { faults: answer.problems } : { text: t("backupSound", { revision: answer.revision, n: answer.files }) });
  const own = data?.histories.find((history) => history.id === data.history);
  const full = own?.full_backups.at(-1);
  const faults = result?.faults ?? data?.histories.flatMap((history) => history.faults) ?? [];
  return html`<section><h2>${t("backup")}</h2>
    ${problem && html`<${Notice} problem=${problem} />`}
    ${data && html`<p>${t(full ? "backupState" : "backupNone", { member: html`<${Text} of=${data.shipper ?? ""} />`, target: html`<span class="path"><${Text} of=${data.target} /></span>`, age: duration(Math.ceil(data.age_s)) })}
      ${" "}${full && t("backupFull", { time: clock(full.time), size: size(full.size_bytes) })} ${data.verified && t("backupVerified", { time: clock(data.verified) })}</p>`}
    ${mayManage && html`<p class="actions"><button type="button" disabled=${result?.isRunning} onClick=${run("/backups", stored)}>${t("backupNow")}</button>
      <button type="button" disabled=${result?.isRunning} onClick=${run("/backups/verify", verified)}>${t("backupVerify")}</button>
      <span class="faint" role="status">${result?.isRunning ? t("working") : result?.text}</span></p>`}
    ${result?.problem && html`<${Notice} problem=${result.problem} />`}
    ${faults.slice(0, 5).map((fault) => html`<${Notice}><${Text} of=${fault} /><//>`)}
    ${data?.histories.length > 0 && html`<${Table} label=${t("backup")} kind="stack" heads=${["history", "backupFrom", "backupTo", ">backupRevisions"]}>${data.histories.flatMap((history) => history.spans.map(({ first, last }) => html`<tr>
      <td class="path">${history.id}${history === own ? html` <span class="faint">${t("thisOne")}</span>` : ""}</td>
      <td data-label=${t("backupFrom")}>${clock(first.time)}</td><td data-label=${t("backupTo")}>${clock(last.time)}</td>
      <td class="right" data-label=${t("backupRevisions")}>${number(first.revision)} – ${number(last.revision)}</td>
    </tr>`))}<//><p class="faint">${t("backupHint")}</p>`}
    <${Curl} line=${curl("GET", "/backups")} />
  </section>`;
}
