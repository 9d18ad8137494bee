// The clients of all members with their load, and the limits of users.

import { useState } from "../vendor/hooks.js";
import { Confirm, Curl, Notice, Table, html, number, size, usePolled } from "../ui.js";
import { t } from "../texts.js";
import { api, curl, get } from "../api.js";
import { encodeText, named } from "../names.js";
import { Name, Text } from "../visible.js";

const MEBIBYTE = 1024 * 1024;
const HEADS = ["address", "clientUser", "clientApi", "clientMember", ">connections", ">callsPerSecond", ">bytesIn", ">bytesOut", ">watchers", "busiestPrefix", ""];
const pathOf = (user) => `/limits/${encodeText(user)}`;
const cell = (label, content) => html`<td class="right" data-label=${t(label)}>${content}</td>`;

export const Clients = ({ me }) =>
  html`<div class="page"><h1>${t("clients")}</h1>${me.root ? html`<${Load} me=${me} />` : html`<${Notice} level="note">${t("clientsOfRoot")}<//>`}</div>`;

function Load({ me }) {
  const clients = usePolled((signal) => get("/clients", signal), 3);
  const { data, problem, reload } = usePolled((signal) => get("/limits", signal), 5);
  const limits = data?.limits ?? [];
  const [dialog, setDialog] = useState();
  const close = () => {
    setDialog();
    reload();
    clients.reload();
  };
  const action = (label, Dialog, facts, kind = "quiet") =>
    me.mayManage && html`<button type="button" class=${kind} onClick=${() => setDialog(html`<${Dialog} ...${facts} close=${close} />`)}>${t(label)}</button>`;
  const limitOf = (user) => limits.find((limit) => limit.user === user) ?? { user };
  const found = clients.data;
  return html`<section><p class="faint">${t("clientsHint")}</p>
      ${clients.problem && html`<${Notice} problem=${clients.problem} />`}
      ${found?.silent.map(({ member, reason }) => html`<${Notice} level="note">${t("clientsMissing", { member: html`<${Text} of=${member} />`, reason })}<//>`)}
      ${found && html`<${Table} label=${t("clients")} kind="stack" heads=${HEADS}>${found.clients.map((client) => html`<tr key=${JSON.stringify([client.member, client.address, client.user, client.api])}>
        <td><code>${client.address}</code></td>
        <td data-label=${t("clientUser")}>${client.user ? html`<b><${Text} of=${client.user} /></b>` : "–"}</td>
        <td data-label=${t("clientApi")}>${client.api}</td>
        <td data-label=${t("clientMember")}><${Text} of=${client.member} /></td>
        ${cell("connections", number(client.connections))}
        ${cell("callsPerSecond", html`${number(client.calls_per_s)}${client.refused_per_s > 0 && html`<span class="faint line">${t("refusedN", { n: client.refused_per_s })}</span>`}`)}
        ${cell("bytesIn", size(client.received_bytes_per_s))}${cell("bytesOut", size(client.sent_bytes_per_s))}${cell("watchers", number(client.watchers))}
        <td class="path" data-label=${t("busiestPrefix")}>${named(client, "prefix") ? html`<${Name} of=${named(client, "prefix")} />` : "–"}</td>
        <td class="right">${client.user && action("limitUser", Limit, { of: limitOf(client.user) })}${client.connections > 0 && action("disconnect", Disconnect, { client }, "quiet danger")}</td>
      </tr>`)}<//>${found.total > found.clients.length && html`<span class="faint line">${t("andMore", { n: found.total - found.clients.length })}</span>`}`}
      <${Curl} line=${curl("GET", "/clients")} /></section>
    <section><div class="actions"><h2 class="space">${t("limits")}</h2>${action("newLimit", Limit, { of: {} }, "")}</div>
      <p class="faint">${t(data && !limits.length ? "noLimits" : "limitsHint")}</p>
      ${problem && html`<${Notice} problem=${problem} />`}
      ${limits.length > 0 && html`<${Table} label=${t("limits")} kind="stack" heads=${["name", ">callsPerSecond", ">bytesPerSecond", ""]}>${limits.map((limit) => html`<tr>
        <td><b><${Text} of=${limit.user} /></b></td>
        ${cell("callsPerSecond", limit.calls_per_s ? number(limit.calls_per_s) : "–")}${cell("bytesPerSecond", limit.bytes_per_s ? size(limit.bytes_per_s) : "–")}
        <td class="right">${action("edit", Limit, { of: limit })}${action("remove", Lift, { user: limit.user }, "quiet danger")}</td></tr>`)}<//>`}
      <${Curl} line=${curl("GET", "/limits")} /></section>
    ${dialog}`;
}

const Disconnect = ({ client, close }) =>
  html`<${Confirm} title=${t("disconnect")} action=${t("disconnect")} danger close=${close}
    act=${() => api("DELETE", `/clients/${encodeText(client.address)}?user=${encodeText(client.user || "-")}${client.api && `&api=${client.api}`}`)}>
    <p><span class="path">${client.address}</span> ${client.user && html`<b><${Text} of=${client.user} /></b>`} (${client.api})</p><p>${t("disconnectHint")}</p><//>`;

const Lift = ({ user, close }) =>
  html`<${Confirm} title=${t("removeLimit")} action=${t("remove")} close=${close} act=${() => api("DELETE", pathOf(user))}><p><b><${Text} of=${user} /></b></p><//>`;

function Limit({ of, close }) {
  const [user, setUser] = useState(of.user ?? "");
  const [calls, setCalls] = useState(of.calls_per_s || "");
  const [mebibytes, setMebibytes] = useState(of.bytes_per_s / MEBIBYTE || "");
  const act = () => api("PUT", pathOf(user), { calls_per_s: Number(calls), bytes_per_s: Math.ceil(mebibytes * MEBIBYTE) });
  return html`<${Confirm} title=${t("limitUser")} action=${t("save")} close=${close} act=${act}>
    ${of.user
      ? html`<p><b><${Text} of=${user} /></b></p>`
      : html`<label class="field">${t("limitName")}<input required data-first autocomplete="off" value=${user} onInput=${(event) => setUser(event.target.value)} /></label>`}
    <label class="field">${t("limitCalls")}<input type="number" min="1" data-first required=${!mebibytes} value=${calls} onInput=${(event) => setCalls(event.target.value)} /></label>
    <label class="field">${t("limitBytes")}<input type="number" min="0" step="any" value=${mebibytes} onInput=${(event) => setMebibytes(event.target.value)} /></label>
    <p class="faint">${t("limitsHint")} ${t("limitNeeds")}</p>
  <//>`;
}
