// The cluster: the verdict first, then advice, graphs and tables. It needs no majority.

import { useState } from "../vendor/hooks.js";
import { Confirm, Crumbs, Curl, KeyLink, Notice, Table, html, duration, number, size, useLoaded, usePolled } from "../ui.js";
import { t } from "../texts.js";
import { api, curl, get } from "../api.js";
import { named } from "../names.js";
import { address } from "../route.js";
import { Name, Text } from "../visible.js";
import { Backups } from "./backups.js";
import { Doctor, SIGNS, sentence } from "./doctor.js";
import { Flames } from "./flames.js";
import { Graphs } from "./graphs.js";

const SUMMED_AT_ONCE = 100_000; // keys; above it, sums are computed only on request, because they read the whole database
const FOLDERS_SHOWN = 30;

function Findings({ status }) {
  const spare = status.may_lose;
  const reserve = spare > 0 ? t("mayLose", { n: spare }) : spare === 0 ? t("mayLoseNone") : spare < 0 && t("majorityLost");
  return html`<ul class="findings" aria-label=${t("findings")}>${status.findings.map((finding, at) => html`<li class=${`${finding.level} ${at ? "" : "verdict"}`}>
    <span class="sign" aria-hidden="true">${SIGNS[finding.level]}</span>
    <span>${sentence(finding)}${at === 0 && reserve && html`<span class="line reserve">${reserve}</span>`}</span></li>`)}</ul>`;
}

// A visitor who could not be identified has an empty `me`, and sees the verdict and the members.
export function Cluster({ me, children }) {
  const isKnown = me.enabled !== undefined;
  const status = usePolled((signal) => get("/status", signal), 5);
  const members = usePolled((signal) => get("/members", signal), 5);
  // After the other requests, whose work would count as load.
  const processes = useLoaded(async (signal) => isKnown && (members.data || members.problem) && get("/processes", signal), [members.data, members.problem]);
  const [dialog, setDialog] = useState();
  const reload = () => [status, members].forEach((each) => each.reload());
  const hasLeader = Boolean(status.data?.leader) && !status.problem;
  const mayManage = me.mayManage && hasLeader;
  const close = () => setDialog();
  const lead = (member) =>
    setDialog(html`<${Confirm} title=${t("handOver")} action=${t("handOver")} close=${close} act=${async () => {
      await api("POST", `/members/${member.id}/lead`);
      reload();
    }}><p>${t("handOverHint", { member: member.name })}</p><//>`);
  const remove = (member) =>
    setDialog(html`<${Confirm} title=${t("removeMember")} action=${t("remove")} danger typed=${member.name || member.id} close=${close} act=${async () => {
      await api("DELETE", `/members/${member.id}`);
      reload();
    }}><p>${t("removeMemberHint", { member: member.name || member.id })}</p><//>`);
  const leads = members.data?.members.some((member) => member.this && member.leader);
  const leader = members.data?.members.find((member) => member.leader);
  return html`<div class="page">
    <h1>${t("cluster")}</h1>
    ${status.problem ? html`<${Notice} problem=${status.problem} />` : status.data && html`<${Findings} status=${status.data} />`}
    ${children}
    <${Curl} line=${curl("GET", "/status")} />
    ${status.data && html`<${Doctor} status=${status.data} />`}
    ${isKnown && html`<${Graphs} />`}

    <section><h2>${t("members")}</h2>
      <${Table} label=${t("members")} kind="stack" heads=${["name", "role", "reached", ">behind", "version", ">size", "address", ""]}>${members.data?.members.map((member) => html`<tr>
        <td><b><${Text} of=${member.name || member.id} /></b>${member.this ? html` <span class="faint">${t("thisOne")}</span>` : ""}</td>
        <td>${member.leader ? t("leader") : member.learner ? t("learner") : hasLeader && member.connected !== false ? t("follower") : t("voter")}</td>
        <td data-label=${t("reached")}>${member.connected === undefined ? "–" : member.connected ? t("yes") : html`<b class="bad">${t("no")}</b>`}</td>
        <td class="right" data-label=${t("behind")}>${member.entries_behind === undefined ? "–" : t("entries", { n: member.entries_behind })}</td>
        <td data-label=${t("version")}>${member.version ?? "–"}</td>
        <td class="right" data-label=${t("size")}>${member.db_bytes === undefined ? "–" : size(member.db_bytes)}</td>
        <td class="path">${member.client_urls.join(" ")}</td>
        <td class="right">${mayManage && leads && member.connected && !member.leader && !member.learner && html`<button type="button" class="quiet" onClick=${() => lead(member)}>${t("handOver")}</button>`}
          ${mayManage && members.data.members.length > 1 && html`<button type="button" class="quiet danger" onClick=${() => remove(member)}>${t("remove")}</button>`}</td>
      </tr>`)}<//>
      ${!leads && /^https?:/.test(leader?.client_urls[0]) && html`<p class="faint">${t("askLeader", { member: leader.name })} <a href=${`${leader.client_urls[0]}/console/#/cluster`} rel="noreferrer">${leader.client_urls[0]}</a></p>`}
      <${Curl} line=${curl("GET", "/members")} />
    </section>

    ${processes.data && html`<section><h2>${t("processes")}</h2><p class="faint">${t("processesHint")}</p>
      <div class="cards">${processes.data.map((process) => html`<div class="card">
        <h3>${process.name}</h3><p class="faint">${t(`part.${process.name.split("-")[0]}`)}</p>
        ${process.running
          ? html`<dl class="facts"><div><dt>${t("load")}</dt><dd>${process.cpu_percent === undefined ? "–" : `${process.cpu_percent} %`}</dd></div>
              <div><dt>${t("memory")}</dt><dd>${size(process.resident_bytes)}</dd></div>
              <div><dt>${t("since")}</dt><dd>${duration(process.uptime_s)}</dd></div>
              <div><dt>${t("restarts")}</dt><dd>${number(process.restarts)}</dd></div></dl>
              ${me.root && html`<button type="button" onClick=${() => setDialog(html`<${Flames} part=${process.name} close=${close} />`)}>${t("flames")}</button>`}`
          : html`<p class="bad">${t("notRunning")}</p>`}
      </div>`)}</div>
      <${Curl} line=${curl("GET", "/processes")} />
    </section>`}
    ${me.root && hasLeader && status.data.backup_age_s !== undefined && html`<${Backups} mayManage=${mayManage} reloadStatus=${reload} />`}
    ${isKnown && status.data && html`<${Space} status=${status.data} mayManage=${mayManage} reload=${reload} open=${setDialog} />`}
    ${isKnown && hasLeader && html`<${Hot} />`}
    ${dialog}
  </div>`;
}

// The shares below a prefix. A folder that is alone is opened at once.
async function shares(prefix, signal) {
  const { children } = await get(`/tree?prefix=${prefix}&deleted=true&limit=2`, signal);
  const inner = children.length === 1 && children[0].folder ? named(children[0], "path") : prefix;
  return { ...(await get(`/usage?prefix=${inner}`, signal)), prefix: inner };
}

function Space({ status, mayManage, reload, open }) {
  const [prefix, setPrefix] = useState("");
  const [wanted, setWanted] = useState(Boolean(status.leader) && status.keys <= SUMMED_AT_ONCE);
  const usage = useLoaded(async (signal) => (wanted ? shares(prefix, signal) : undefined), [prefix, wanted]);
  const here = usage.data?.prefix ?? "";
  const link = (folder, content) => html`<button type="button" class="link" onClick=${() => setPrefix(folder)}>${content}</button>`;
  const close = () => open();
  const relative = (child) => html`<${Name} of=${named(child, "path").slice(here.length) || here} />`;
  const all = usage.data?.children.reduce((sum, child) => sum + child.bytes + child.history_bytes, 0) || 1;
  const past = prefix ? undefined : usage.data?.children.reduce((sum, child) => sum + child.history_bytes, 0);
  const compact = () =>
    open(html`<${Confirm} title=${t("compact")} action=${t("compact")} danger close=${close} act=${async () => {
      await api("POST", "/compact", { revision: status.revision });
      reload();
    }}><p>${t("compactHint", { revision: status.revision, })} ${past !== undefined && t("compactFrees", { size: size(past) })}</p><//>`);
  const defragment = () =>
    open(html`<${Confirm} title=${t("defragment")} action=${t("defragment")} close=${close} act=${async () => {
      await api("POST", "/defragment");
      reload();
    }}><p>${t("defragmentHint", { size: size(status.db_bytes - status.db_bytes_in_use) })}</p><//>`);
  const endAlarms = () => api("DELETE", "/alarms").then(reload);
  const quota = status.quota_bytes;
  return html`<section><h2>${t("space")}</h2>
    <p>${t("spaceUsed", { used: size(status.db_bytes), quota: quota ? size(quota) : "∞" })} ${t("historyFrom", { revision: status.compact_revision })}</p>
    ${quota > 0 && html`<meter min="0" max=${quota} high=${quota * 0.8} value=${status.db_bytes} aria-label=${t("space")}></meter>`}
    ${mayManage && html`<p class="actions"><button type="button" onClick=${compact}>${t("compact")}</button>
      <button type="button" onClick=${defragment}>${t("defragment")}</button>
      ${status.findings.some((finding) => finding.type === "no-space") && html`<button type="button" onClick=${endAlarms}>${t("endAlarms")}</button>`}</p>`}
    ${here && html`<p>${link("", t("allKeys"))} › <b class="path"><${Crumbs} of=${here} link=${link} /></b></p>`}
    ${usage.problem && html`<${Notice} problem=${usage.problem} />`}
    ${!wanted && status.leader && html`<p><button type="button" onClick=${() => setWanted(true)}>${t("sumUp")}</button> <span class="faint">${t("sumUpHint")}</span></p>`}
    ${wanted && usage.loading && !usage.data && html`<p class="faint">${t("summing")}</p>`}
    ${usage.data && !usage.data.complete && html`<${Notice} level="note">${t("sumPart")}<//>`}
    ${usage.data && html`<${Table} label=${t("space")} kind="usage" heads=${["folder", ">keys", ">now", ">history", "share"]}>${usage.data.children.slice(0, FOLDERS_SHOWN).map((child) => html`<tr>
      <td class="path">${child.folder ? link(named(child, "path"), relative(child)) : html`<a href=${address("key", named(child, "path"))}>${relative(child)}</a>`}</td>
      <td class="right">${number(child.keys)}</td><td class="right">${size(child.bytes)}</td><td class="right">${size(child.history_bytes)}</td>
      <td><span class="meter"><span style=${{ width: `${(100 * (child.bytes + child.history_bytes)) / all}%` }}></span></span></td>
    </tr>`)}<//>`}
    ${usage.data?.children.length > FOLDERS_SHOWN && html`<p class="faint">${t("andMore", { n: usage.data.children.length - FOLDERS_SHOWN })}</p>`}
    <${Curl} line=${curl("GET", `/usage?prefix=${here}`)} />
  </section>`;
}

function Hot() {
  const { data, problem, reload } = useLoaded((signal) => get("/hot?limit=10", signal), []);
  return html`<section><h2>${t("hot")}</h2>
    ${problem && html`<${Notice} problem=${problem} />`}
    ${data && html`<p class="faint">${t("hotHint", { n: data.looked_at })} <button type="button" class="quiet" onClick=${reload}>${t("refresh")}</button></p>
      <${Table} label=${t("hot")} heads=${["key", ">changes", ">size"]}>${data.keys.map((key) => html`<tr><td><${KeyLink} of=${named(key)} /></td>
        <td class="right">${number(key.changes)}</td><td class="right">${size(key.bytes)}</td></tr>`)}<//>`}
    <${Curl} line=${curl("GET", "/hot?limit=10")} />
  </section>`;
}
