// One key: its value and its history.

import { useEffect, useState } from "../vendor/hooks.js";
import { Confirm, Copy, Crumbs, Curl, Notice, cause, clock, html, number, size, useLoaded } from "../ui.js";
import { t } from "../texts.js";
import { api, curl, get, keyPath } from "../api.js";
import { field, isText, letters, valueOf } from "../names.js";
import { address, go } from "../route.js";
import { Value } from "../value.js";
import { Name, Text } from "../visible.js";
import { Edit } from "./editor.js";
import { Compared, Restore } from "./restore.js";

// The heading of a key or a folder.
export const Title = ({ name }) => html`<header class="title">
  <a class="back" href="#/keys">← ${t("keys")}</a>
  <h2 class="path">${name ? html`<${Crumbs} of=${name} />` : t("allKeys")}</h2>
  ${name && isText(name) && html`<${Copy} text=${letters(name)} label=${t("copyName")} />`}
</header>`;

export function Key({ name, part, me, changed }) {
  const { data, problem, loading, reload } = useLoaded((signal) => get(keyPath("keys", name, "who=true"), signal), [name]);
  const [edits, setEdits] = useState(false);
  const [deletes, setDeletes] = useState(false);
  const gone = problem?.status === 404;
  const pair = gone ? undefined : data;
  const done = () => {
    reload();
    changed();
  };
  useEffect(() => {
    const act = ({ detail }) => {
      if (detail === "e" && pair && me.mayWrite(name)) setEdits(true);
      if (detail === "h") go("key", name, part === "history" ? "" : "history");
    };
    addEventListener("shortcut", act);
    return () => removeEventListener("shortcut", act);
  });
  return html`<article>
    <${Title} name=${name} />
    <nav class="tabs" aria-label=${t("parts")}>
      <a href=${address("key", name)} aria-current=${part !== "history" ? "page" : undefined}>${t("value")}</a>
      <a href=${address("key", name, "history")} aria-current=${part === "history" ? "page" : undefined}>${t("history")}</a>
      <span class="space"></span>
      ${pair && me.mayWrite(name) && html`<button type="button" onClick=${() => setEdits(true)}>${t("edit")}</button>
        <button type="button" class="danger quiet" onClick=${() => setDeletes(true)}>${t("delete")}</button>`}
    </nav>
    ${problem && !gone && html`<${Notice} problem=${problem} />`}
    ${part === "history"
      ? html`<${History} name=${name} me=${me} changed=${done} now=${pair?.mod_revision} gone=${gone} />`
      : gone
        ? html`<${Gone} name=${name} me=${me} changed=${done} />`
        : pair
          ? html`<${Value} key=${pair.mod_revision} value=${valueOf(pair)} name=${name} />
              <dl class="facts">
                <div><dt>${t("lastChange")}</dt><dd>${[t("revisionN", { n: pair.mod_revision }), pair.user, pair.time && clock(pair.time)].filter(Boolean).join(" · ")}</dd></div>
                <div><dt>${t("created")}</dt><dd>${t("revisionN", { n: pair.create_revision })}</dd></div>
                <div><dt>${t("versions")}</dt><dd>${number(pair.version)}</dd></div>
                ${pair.lease && html`<div><dt>${t("lease")}</dt><dd><a href="#/leases">${pair.lease}</a></dd></div>`}
              </dl>
              <${Curl} line=${curl("GET", keyPath("keys", name))} />`
          : loading && html`<p class="faint">${t("loading")}</p>`}
    ${edits && html`<${Edit} name=${name} pair=${pair} close=${() => setEdits(false)} changed=${done} />`}
    ${deletes && html`<${Confirm} title=${t("deleteKey")} action=${t("delete")} danger close=${() => setDeletes(false)}
      act=${async () => {
        await api("DELETE", keyPath("keys", name), undefined, { headers: { "If-Match": `"${pair.mod_revision}"` } });
        done();
      }}><p><b class="path"><${Name} of=${name} /></b></p><p class="faint">${t("deleteHint")}</p><//>`}
  </article>`;
}

// A key that does not exist, with the way back if it was deleted.
function Gone({ name, me, changed }) {
  const { data } = useLoaded((signal) => get(keyPath("history", name, "limit=2"), signal), []);
  const [restores, setRestores] = useState(false);
  const [deletion, last] = data?.versions ?? [];
  return html`<div class="empty"><p>${t("keyGone")}</p>
    ${data && html`<a class="button" href=${address("key", name, "history")}>${t("seeHistory")}</a>`}
    ${last && me.mayWrite(name) && html`<button type="button" class="primary" onClick=${() => setRestores(true)}>${t("restoreDeleted")}</button>`}
    ${restores && html`<${Restore} wanted=${{ ...field("key", name), to: deletion.revision - 1 }} title=${t("restoreDeleted")} close=${() => setRestores(false)} changed=${changed} />`}
  </div>`;
}

function History({ name, me, changed, now, gone }) {
  const { data, problem, reload } = useLoaded((signal) => get(keyPath("history", name, "limit=200"), signal), [name, now]);
  const [chosen, setChosen] = useState(0);
  const [restores, setRestores] = useState();
  if (problem) return html`<${Notice} problem=${problem} />`;
  if (!data) return html`<p class="faint">${t("loading")}</p>`;
  const versions = data.versions;
  const version = versions[Math.min(chosen, versions.length - 1)];
  const hasUsers = versions.some((each) => each.user);
  const isRecorded = versions.some((each) => each.time);
  return html`<div class="history">
    <p class="faint small">${t("historyReach", { revision: data.oldest_revision })}</p>
    <div class="scroll versions"><table>
      <thead><tr><th>${t("revision")}</th><th>${t("change")}</th>${isRecorded && html`<th>${t("when")}</th>`}${hasUsers && html`<th>${t("by")}</th>`}<th class="right size">${t("size")}</th><td></td></tr></thead>
      <tbody>${versions.map((each, at) => html`<tr class=${each === version ? "chosen" : ""}>
        <td><button type="button" class="link" aria-pressed=${each === version ? "true" : "false"} onClick=${() => setChosen(at)}>${number(each.revision)}</button></td>
        <td>${t(each.deleted ? "wasDeleted" : each.version === 1 ? "wasCreated" : "wasChanged")}${each.changes > 1 ? html` <span class="faint">${t("withOthers", { n: each.changes - 1 })}</span>` : ""}${cause(each) && html` <span class="faint">${cause(each)}</span>`}</td>
        ${isRecorded && html`<td>${each.time && clock(each.time)}</td>`}${hasUsers && html`<td><${Text} of=${each.user ?? ""} /></td>`}
        <td class="right size">${each.deleted ? "" : size(each.size)}</td>
        <td class="right">${me.mayWrite(name) && !each.deleted && (at > 0 || gone) &&
          html`<button type="button" class="quiet" onClick=${() => setRestores(each)}>${t("putBack")}</button>`}</td>
      </tr>`)}</tbody>
    </table></div>
    <section><h3>${t("changeOf", { revision: version.revision })}</h3><${Change} key=${version.revision} name=${name} version=${version} /></section>
    <${Curl} line=${curl("GET", keyPath("history", name, "values=true"))} />
    ${restores && html`<${Restore} wanted=${{ ...field("key", name), to: restores.revision }} title=${t("putBackTitle", { revision: restores.revision })}
      close=${() => setRestores()} changed=${() => {
        changed();
        reload();
        setChosen(0);
      }} />`}
  </div>`;
}

// The effect of one change: {revision, deleted, version}. If compaction has dropped the value before it, the page says so.
export function Change({ name, version }) {
  const after = version.deleted ? undefined : version.revision;
  const { data, problem } = useLoaded(async (signal) => {
    if (version.version === 1) return {};
    const [before] = (await get(keyPath("history", name, `limit=1&before=${version.revision}`), signal)).versions;
    return before ?? { isLost: true, pair: after && (await get(keyPath("keys", name, `revision=${after}`), signal)) };
  }, []);
  if (problem) return html`<${Notice} problem=${problem} />`;
  if (!data) return html`<p class="faint">${t("loading")}</p>`;
  if (!data.isLost) return html`<${Compared} name=${name} before=${data.revision} after=${after} />`;
  return html`<p class="faint">${t("beforeCompacted")}</p>${data.pair && html`<${Value} name=${name} value=${valueOf(data.pair)} />`}`;
}
