// Graphs of this member's requests, latency and disk syncs. The member keeps the samples.

import { useState } from "../vendor/hooks.js";
import { Curl, Notice, html, usePolled } from "../ui.js";
import { language, t } from "../texts.js";
import { curl, get } from "../api.js";

const HEIGHT = 100;
const GRAPHS = [
  { title: "requests", unit: "", series: { writes: "writes_per_s", reads: "reads_per_s" } },
  { title: "latency", unit: " ms", series: { mean: "latency_ms", slowest: "slowest_ms" } },
  { title: "diskSync", unit: " ms", series: { mean: "sync_ms" } },
];

// The least of 1, 2, 5, 10, … that is not below a number.
function roundedUp(value) {
  const power = 10 ** Math.floor(Math.log10(value || 1));
  return [1, 2, 5, 10].find((factor) => factor * power >= value) * power;
}

// A line with gaps where nothing was measured. A value between two gaps is a dot.
const line = (values, top) =>
  values.map((value, at) => (value === undefined ? "" : `${values[at - 1] === undefined ? "M" : "L"}${at} ${HEIGHT * (1 - value / top)}h0`)).join("");

function Graph({ title, unit, series, samples, pointed, point }) {
  const lines = Object.entries(series).map(([name, field]) => [name, samples.map((sample) => sample[field])]);
  const peak = Math.max(0, ...lines.flatMap(([, values]) => values.map((value) => value ?? 0)));
  const top = roundedUp(peak);
  const figure = (value) => (value === undefined ? "–" : value.toLocaleString(language(), { maximumSignificantDigits: 3 }) + unit);
  const last = samples.length - 1;
  const onPointerMove = ({ clientX, currentTarget }) => {
    const box = currentTarget.getBoundingClientRect();
    point(Math.round(Math.min(1, Math.max(0, (clientX - box.left) / box.width)) * last));
  };
  return html`<figure class="card graph"><h3>${t(title)}</h3>
    <p>${lines.map(([name, values], at) => html`<span class=${`series-${at}`}>${t(name)} <b>${figure(values[pointed ?? last])}</b></span>`)}</p>
    <p class="axis">${figure(top)}</p>
    <svg viewBox=${`0 0 ${last} ${HEIGHT}`} preserveAspectRatio="none" role="img" aria-label=${`${t(title)}: ${t("peak", { value: figure(peak) })}`}
      onPointerMove=${onPointerMove} onPointerLeave=${() => point()}>
      ${pointed !== undefined && html`<path class="faint" d=${`M${pointed} 0V${HEIGHT}`} />`}
      ${lines.map(([, values], at) => html`<path class=${`series-${at}`} d=${line(values, top)} />`).reverse()}
    </svg>
    <p class="axis"><span>${t("minutesAgo", { n: 15 })}</span><span>${pointed === undefined ? t("now") : new Date(samples[pointed].time * 1000).toLocaleTimeString(language())}</span></p>
  </figure>`;
}

export function Graphs() {
  const { data, problem } = usePolled((signal) => get("/activity", signal), 10);
  const [pointed, point] = useState();
  return html`<section><h2>${t("activity")}</h2>
    ${problem && html`<${Notice} problem=${problem} />`}
    ${data?.length > 0 && html`<div class="cards">${GRAPHS.map((graph) => html`<${Graph} ...${graph} samples=${data} pointed=${pointed} point=${point} />`)}</div>`}
    <${Curl} line=${curl("GET", "/activity")} />
  </section>`;
}
