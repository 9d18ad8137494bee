// Earlier values: their difference, and dialogs that restore them after a preview.

import { useMemo, useState } from "../vendor/hooks.js";
import { Confirm, Curl, Notice, STAY, clock, html, useLoaded } from "../ui.js";
import { t } from "../texts.js";
import { api, curl, get, keyPath } from "../api.js";
import { field, named, valueOf } from "../names.js";
import { Difference } from "../diff.js";
import { Name } from "../visible.js";

const SHOWN_MAX = 20; // keys of a preview, at first
const FOLDERS_MAX = 30; // that are searched for deleted keys
const OFFERS_MAX = 5;

// Two versions of a key by their revisions; either may be missing.
export function Compared({ name, before, after }) {
  const read = async (revision, signal) => revision && valueOf(await get(keyPath("keys", name, `revision=${revision}`), signal));
  const { data, problem, loading } = useLoaded((signal) => Promise.all([read(before, signal), read(after, signal)]), [name, before, after]);
  if (loading) return html`<p class="faint">${t("loading")}</p>`;
  return problem ? html`<${Notice} problem=${problem} />` : html`<${Difference} name=${name} before=${data[0]} after=${data[1]} />`;
}

// One key of a preview. Values that the preview has cut are read whole.
function Previewed({ of }) {
  const versions = [of.before, of.after];
  const values = useMemo(() => versions.map((version) => version && valueOf(version)), [of]);
  const isWhole = versions.every((version, at) => !version || values[at].bytes.length === (version.size ?? 0));
  return html`<section><h3 class="path"><${Name} of=${named(of)} /> <span class=${`mark ${of.change}`}>${t(`will.${of.change}`)}</span></h3>
    ${isWhole
      ? html`<${Difference} name=${named(of)} before=${values[0]} after=${values[1]} />`
      : html`<${Compared} name=${named(of)} before=${of.before?.revision} after=${of.after?.revision} />`}</section>`;
}

// Shows the effect of an undo, then runs exactly that. If keys were changed meanwhile, the new effect is shown.
export function Restore({ wanted, title, note, close, changed }) {
  const { data, problem, loading, reload } = useLoaded((signal) => api("POST", "/undo", { ...wanted, dry_run: true }, { signal }), []);
  const [shown, setShown] = useState(SHOWN_MAX);
  const previewed = { ...wanted, previewed: data?.revision };
  const more = data && data.restored - Math.min(shown, data.differences.length);
  return html`<${Confirm} title=${title} action=${t("restoreN", { n: data?.restored ?? 0 })} close=${close} wide idle=${loading || problem || !data.restored} act=${async () => {
    try {
      await api("POST", "/undo", previewed);
    } catch (failed) {
      if (failed.status === 409) reload();
      throw failed;
    } finally {
      changed();
    }
  }}>
    ${note && html`<p>${note}</p>`}
    ${problem && html`<${Notice} problem=${problem} />`}
    ${!data && !problem && html`<p class="faint">${t("loading")}</p>`}
    ${data && !data.restored && html`<p>${t("nothingToRestore")}</p>`}
    ${data?.partial && html`<${Notice} level="warning">${t("restorePartial")}<//>`}
    ${data?.differences.slice(0, shown).map((each) => html`<${Previewed} key=${named(each)} of=${each} />`)}
    ${more > 0 && html`<button type="button" class="quiet" disabled=${shown >= data.differences.length} onClick=${() => setShown(shown + SHOWN_MAX)}>${t("andMore", { n: more })}</button>`}
    ${data?.left_out.length > 0 && html`<p class="faint">${t("leftOut", { n: data.left_out.length })}</p>`}
    ${data?.restored > 0 && html`<${Curl} line=${curl("POST", "/undo", previewed)} />`}
  <//>`;
}

// The newest deletions below a folder and its oldest one: [{name, revision, time, user}].
async function deletions(folder, signal) {
  const found = new Map(); // one deleted key by revision
  const folders = [folder];
  for (let at = 0; at < Math.min(folders.length, FOLDERS_MAX); at += 1) {
    const { children } = await get(`/tree?prefix=${folders[at]}&deleted=true&limit=5000`, signal);
    for (const child of children.filter((each) => each.deleted)) {
      if (child.folder) folders.push(named(child, "path"));
      else found.set(child.mod_revision, named(child, "path"));
    }
  }
  const revisions = [...found.keys()].sort((a, b) => b - a).filter((_, at, all) => at < OFFERS_MAX - 1 || at === all.length - 1);
  return Promise.all(revisions.map(async (revision) => {
    const name = found.get(revision);
    return { ...(await get(keyPath("history", name, `limit=1&before=${revision + 1}`), signal)).versions[0], name, revision };
  }));
}

// {revision} for a number. For a time, which is in the browser's zone unless it names one, also {time} as it was understood.
async function revisionOf(typed) {
  if (/^\s*\d+\s*$/.test(typed)) return { revision: Number(typed) };
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  const { revision, described } = await get(`/revision?${new URLSearchParams({ at: typed, zone })}`).catch((problem) => {
    problem.message = problem.message.replace(/^at: /, ""); // the dialog has no field of this name
    throw problem;
  });
  return { revision, time: described };
}

export function RestoreFolder({ name, now, close, changed }) {
  const { data, loading } = useLoaded((signal) => deletions(name, signal), []);
  const [chosen, setChosen] = useState();
  const [found, setFound] = useState();
  const typed = String(chosen ?? (data?.[0]?.revision ?? Math.max(2, now)) - 1);
  if (found) {
    return html`<${Restore} wanted=${{ ...field("prefix", name), to: found.revision }} note=${found.time && t("timeUnderstood", found)}
      title=${t("restoreTitle", { key: html`<${Name} of=${name} />`, revision: found.revision })} close=${close} changed=${changed} />`;
  }
  return html`<${Confirm} title=${t("restoreAsOf")} action=${t("seeChange")} close=${close} idle=${loading} act=${async () => {
    setFound(await revisionOf(typed));
    return STAY;
  }}>
    ${loading ? html`<p class="faint">${t("loading")}</p>` : html`
      ${data?.map((each) => html`<label class="check"><input type="radio" name="moment" checked=${typed === String(each.revision - 1)} onChange=${() => setChosen(each.revision - 1)} />
        <span>${t("beforeDeleted", { key: html`<span class="path"><${Name} of=${each.name} /></span>` })}
          <span class="faint line">${[t("revisionN", { n: each.revision }), each.changes > 1 && t("withOthers", { n: each.changes - 1 }), each.user, each.time && clock(each.time)].filter(Boolean).join(" · ")}</span></span></label>`)}
      <label class="field">${t("revisionOrTime")}<input required autocomplete="off" spellcheck="false" value=${typed} onInput=${(event) => setChosen(event.target.value)} /></label>`}
    <p class="faint">${t("restoreHint")} <a href=${`#/changes//${name}`} onClick=${close}>${t("followChanges")}</a></p>
  <//>`;
}
