// Locks and elections, and the leases that they are built on, with their remaining time and their keys.

import { useState } from "../vendor/hooks.js";
import { Confirm, Curl, KeyLink, Notice, Table, clock, html, duration, usePolled } from "../ui.js";
import { t } from "../texts.js";
import { api, curl, get } from "../api.js";
import { named, valueOf } from "../names.js";
import { address } from "../route.js";
import { Glimpse } from "../value.js";
import { Name, Text } from "../visible.js";

const More = ({ n }) => n > 0 && html`<span class="faint line">${t("andMore", { n })}</span>`;

export function Leases({ me }) {
  const { data, problem, reload } = usePolled((signal) => get("/leases?limit=200", signal), 5);
  const [ends, setEnds] = useState();
  const mayEnd = (lease) => me.mayWriteAny && lease.keys.every((key) => me.mayWrite(named(key)));
  return html`<div class="page"><h1>${t("leases")}</h1>
    ${data?.partial && html`<${Notice} level="note">${t("partialLeases")}<//>`}
    <${Locks} />
    <section><h2>${t("leases")}</h2><p class="faint">${t("leasesHint")}</p>
      ${problem && html`<${Notice} problem=${problem} />`}
      ${data && !data.total && html`<p class="faint">${t("noLeases")}</p>`}
      ${data?.total > 0 && html`<${Table} label=${t("leases")} kind="stack" heads=${["lease", "timeLeft", "keys", ""]}>${data.leases.map((lease) => html`<tr>
        <td class="path">${lease.id}</td>
        <td data-label=${t("timeLeft")}>${duration(lease.ttl)} <span class="faint">${t("ofTime", { time: duration(lease.granted_ttl) })}</span></td>
        <td data-label=${t("keys")}>${lease.keys.slice(0, 3).map((key) => html`<span class="line"><${KeyLink} of=${named(key)} /></span>`)}<${More} n=${lease.key_count - 3} /></td>
        <td class="right">${mayEnd(lease) && html`<button type="button" class="quiet danger" onClick=${() => setEnds(lease)}>${t("endLease")}</button>`}</td>
      </tr>`)}<//><${More} n=${data.total - data.leases.length} />`}
      <${Curl} line=${curl("GET", "/leases")} />
    </section>
    ${ends && html`<${Confirm} title=${t("endLease")} action=${t("endLease")} danger close=${() => setEnds()} act=${async () => {
      await api("DELETE", `/leases/${ends.id}`);
      reload();
    }}><p>${t("endLeaseHint", { n: ends.key_count })}</p><ul class="names">${ends.keys.slice(0, 10).map((key) => html`<li><${Name} of=${named(key)} /></li>`)}</ul><//>`}
  </div>`;
}

// A client by its user and its proposal, as far as they are known, and by its lease.
function Contender({ of }) {
  const value = valueOf(of);
  return html`<span class="line">
    ${of.user && html`<b><${Text} of=${of.user} /></b>${" "}`}
    ${value.bytes.length > 0 && html`<b><${Glimpse} name=${named(of)} value=${value} /></b>${" "}`}
    <a class="path" href=${address("key", named(of))}>${of.lease ? t("leaseN", { id: of.lease }) : html`<${Name} of=${named(of)} />`}</a>
    ${of.time && html`${" "}<span class="faint">${t("holdsSince", { time: clock(of.time) })}</span>`}
  </span>`;
}

function Locks() {
  const { data, problem } = usePolled((signal) => get("/locks", signal), 5);
  return html`<section><h2>${t("locks")}</h2><p class="faint">${t("locksHint")}</p>
    ${problem && html`<${Notice} problem=${problem} />`}
    ${data && !data.total && html`<p class="faint">${t("noLocks")}</p>`}
    ${data?.total > 0 && html`<${Table} label=${t("locks")} kind="stack" heads=${["name", "heldBy", "timeLeft", "waiting"]}>${data.locks.map((lock) => html`<tr>
      <td class="path"><${Name} of=${named(lock, "name")} /></td>
      <td data-label=${t("heldBy")}><${Contender} of=${lock.holder} /></td>
      <td data-label=${t("timeLeft")}>${lock.holder.ttl === undefined ? "–" : duration(lock.holder.ttl)}</td>
      <td data-label=${t("waiting")}>${lock.waiting.slice(0, 3).map((each) => html`<${Contender} of=${each} />`)}
        ${!lock.waiting_count && html`<span class="faint">${t("nobody")}</span>`}<${More} n=${lock.waiting_count - 3} /></td>
    </tr>`)}<//><${More} n=${data.total - data.locks.length} />`}
    <${Curl} line=${curl("GET", "/locks")} />
  </section>`;
}
