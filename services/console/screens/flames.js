// A flame graph of a process: the wider a function, the more processor time it uses. A click zooms in.

import { useState } from "../vendor/hooks.js";
import { Curl, Dialog, Notice, html, number, useLoaded } from "../ui.js";
import { t } from "../texts.js";
import { curl, get } from "../api.js";

const SECONDS = 5;
const LEAST = 0.004; // of the width; anything smaller is invisible
const ROW = 22;

function own(node, found = new Map()) {
  const below = node.children.reduce((sum, child) => sum + child.us, 0);
  found.set(node.name, (found.get(node.name) ?? 0) + node.us - below);
  for (const child of node.children) own(child, found);
  return found;
}

// Skips the frames that all stacks share.
function forked(node) {
  let here = node;
  while (here.children.length === 1 && here.children[0].us > here.us * 0.999 && here.children[0].children.length) [here] = here.children;
  return here;
}

function bars(node, left, width, depth, found) {
  found.push({ node, left, width, depth });
  let at = left;
  for (const child of node.children) {
    const share = (width * child.us) / node.us;
    if (share > LEAST) bars(child, at, share, depth + 1, found);
    at += share;
  }
  return found;
}

export function Flames({ part, close }) {
  const { data, problem, loading, reload } = useLoaded((signal) => get(`/processes/${part}/profile?seconds=${SECONDS}`, signal), [part]);
  const [zoom, setZoom] = useState();
  const root = zoom ?? (data && forked(data));
  const found = root?.us ? bars(root, 0, 1, 0, []) : [];
  const hottest = data?.us ? [...own(data)].filter(([, us]) => us > 0).sort(([, a], [, b]) => b - a).slice(0, 10) : [];
  return html`<${Dialog} title=${t("flamesOf", { part })} close=${close} wide>
    ${loading && html`<p role="status">${t("recording", { seconds: SECONDS })}</p>`}
    ${problem && html`<${Notice} problem=${problem} />`}
    ${!loading && data && html`<p>${t("busy", { percent: Math.round(data.us / SECONDS / 1000) / 10 })}
      <button type="button" class="quiet" onClick=${() => {
        setZoom();
        reload();
      }}>${t("again")}</button>
      ${root !== data && html`<button type="button" class="quiet" onClick=${() => setZoom(data)}>${t("wholePicture")}</button>`}</p>
      <div class="flames" style=${{ height: `${(Math.max(0, ...found.map((bar) => bar.depth)) + 1) * ROW}px` }}>
        ${found.map(({ node, left, width, depth }) => html`<button type="button" title=${`${node.name} – ${number(Math.round(node.us / 1000))} ms`}
          class=${`flame part-${node.name.split("/")[0]}`} style=${{ left: `${left * 100}%`, width: `${width * 100}%`, top: `${depth * ROW}px` }}
          onClick=${() => setZoom(node)}>${node.name}</button>`)}
      </div>
      <h3>${t("hottest")}</h3>
      <table><thead><tr><th>${t("function")}</th><th class="right">${t("share")}</th></tr></thead>
        <tbody>${hottest.map(([name, us]) => html`<tr><td class="path">${name}</td><td class="right">${((100 * us) / data.us).toFixed(1)} %</td></tr>`)}</tbody></table>`}
    <${Curl} line=${curl("GET", `/processes/${part}/profile?seconds=${SECONDS}`)} />
  <//>`;
}
