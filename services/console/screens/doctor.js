// The diagnosis of all members with the next commands. It is made on request, and whenever this member's faults change.

import { useState } from "../vendor/hooks.js";
import { Copy, Curl, Notice, html, useLoaded } from "../ui.js";
import { t } from "../texts.js";
import { curl, get } from "../api.js";

export const SIGNS = { bad: "✕", warning: "!", note: "i", good: "✓" };

// A sentence of a member with a capital letter, unless it begins with a name.
export const sentence = ({ type, text, facts }) => t(`finding.${type}`, facts, facts?.member || facts?.at ? text : text[0].toUpperCase() + text.slice(1));

function advice(finding) {
  const { type, facts } = finding;
  const translated = t(`advice.${type}${facts.cause ? `.${facts.cause}` : ""}`, facts, "") || sentence(finding);
  return facts.at && translated !== finding.text ? `${facts.at}: ${translated}` : translated;
}

const isFault = (finding) => ["bad", "warning"].includes(finding.level);

export function Doctor({ status }) {
  const faults = status.findings.filter(isFault).map((finding) => `${finding.type} ${finding.facts.member}`).join();
  const [asked, setAsked] = useState(0);
  const { data, problem, loading } = useLoaded(async (signal) => (faults || asked ? get("/doctor", signal) : undefined), [faults, asked]);
  const isShown = (finding) => finding.level !== "note" || finding.commands.length > 0 || finding.facts.at; // the other notes stand above
  return html`<section><h2>${t("doctor")}</h2>
    <p class="actions"><button type="button" disabled=${loading} onClick=${() => setAsked(asked + 1)}>${t("examine")}</button>
      <span class="faint" role="status">${loading && (faults || asked) ? t("working") : t("doctorHint")}</span></p>
    ${problem && html`<${Notice} problem=${problem} />`}
    ${data && html`<ul class="advice" aria-label=${t("doctor")}>${data.findings.filter(isShown).map((finding) => html`<li>
      <p><span class=${`sign ${finding.level}`} aria-hidden="true">${SIGNS[finding.level]}</span> ${advice(finding)}</p>
      ${finding.commands.map((line) => html`<div class="command"><code>${line}</code><${Copy} text=${line.split("  # ")[0]} /></div>`)}
    </li>`)}</ul><${Curl} line=${curl("GET", "/doctor")} />`}
  </section>`;
}
