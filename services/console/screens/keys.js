// Keys: the tree on the left, the selected item on the right.

import { useEffect, useReducer, useState } from "../vendor/hooks.js";
import { Notice, Rows, html, number, useInterval } from "../ui.js";
import { t } from "../texts.js";
import { foldersOf, letters } from "../names.js";
import { Name, plain } from "../visible.js";
import { Tree } from "../tree.js";
import { go } from "../route.js";
import { Key } from "./key.js";
import { NewKey } from "./editor.js";
import { ExportKeys, ImportKeys } from "./files.js";
import { Folder } from "./folder.js";

const trees = new WeakMap(); // one for each sign-in, so that it is unchanged when the user comes back

export function Keys({ route, me }) {
  const [, redraw] = useReducer((count) => count + 1, 0);
  const [problem, setProblem] = useState();
  const [adds, setAdds] = useState(false);
  if (!trees.has(me)) trees.set(me, new Tree());
  const tree = trees.get(me);
  tree.changed = redraw;
  const guarded = (act) => act.then(() => setProblem(), setProblem);
  const name = route.name;
  const [Transfer, setTransfer] = useState();
  const isFolder = route.kind === "folder";
  useEffect(() => {
    guarded(tree.reveal(name));
  }, [name]);
  useInterval(() => guarded(tree.refresh()), 15);
  const rows = tree.rows();
  const chosen = rows.findIndex((row) => !row.more && row.name === name && Boolean(row.folder) === isFolder);

  const open = (row) => {
    if (row.more !== undefined) return guarded(tree.load(row.more, true));
    if (row.folder) {
      if (row.isOpen && row.name === name) tree.close(row.name);
      else guarded(tree.open(row.name));
    }
    return go(row.folder ? "folder" : "key", row.name);
  };
  const onKeyDown = (event) => {
    const row = rows[chosen];
    const move = (index) => rows[index] && rows[index].more === undefined && go(rows[index].folder ? "folder" : "key", rows[index].name);
    if (event.key === "ArrowDown") move(chosen + 1);
    else if (event.key === "ArrowUp") move(Math.max(0, chosen - 1));
    else if (event.key === "Home") move(0);
    else if (event.key === "End") move(rows.length - 1);
    else if (event.key === "ArrowRight" && row?.folder) row.isOpen ? move(chosen + 1) : guarded(tree.open(row.name));
    else if (event.key === "ArrowLeft" && row) {
      if (row.isOpen) tree.close(row.name);
      else if (row.parent) go("folder", row.parent);
    } else if (event.key === "Enter" && row?.folder) row.isOpen ? tree.close(row.name) : guarded(tree.open(row.name));
    else return;
    event.preventDefault();
  };
  const changed = () => guarded(tree.refresh());

  return html`<div class=${`split ${name || isFolder ? "has-detail" : ""}`}>
    <section class="side" aria-label=${t("keys")}>
      <div class="bar">
        <label class="check"><input type="checkbox" checked=${tree.deleted} onChange=${(event) => {
          tree.deleted = event.target.checked;
          changed();
        }} />${t("showDeleted")}</label>
        <span class="space"></span>
        ${me.mayWriteAny && html`<button type="button" class="primary" onClick=${() => setAdds(true)}>${t("newKey")}</button>`}
      </div>
      ${problem && html`<${Notice} problem=${problem} />`}
      ${tree.partial && html`<${Notice} level="note">${t("partial")}<//>`}
      ${tree.folders.has("") && !rows.length && html`<div class="empty"><p>${t("noKeys")}</p><p class="faint">${t("noKeysHint")}</p></div>`}
      <${Rows} rows=${rows} role="tree" label=${t("keys")} chosen=${chosen} choose=${open} onKeyDown=${onKeyDown}
        rowProps=${(row) => ({ "aria-level": row.depth + 1, ...(row.folder ? { "aria-expanded": row.isOpen ? "true" : "false" } : {}) })}
        render=${(row) => (row.more === undefined ? html`<${Entry} row=${row} />` : html`<${More} row=${row} load=${() => guarded(tree.load(row.more, true))} />`)} />
      <p class="foot faint">${tree.revision ? t("keyCount", { n: tree.total, revision: tree.revision }) : "–"}</p>
    </section>
    <section class="detail" aria-label=${t("details")}>
      ${isFolder
        ? html`<${Folder} key=${name} name=${name} me=${me} changed=${changed} />`
        : name
          ? html`<${Key} key=${name} name=${name} part=${route.part} me=${me} changed=${changed} />`
          : html`<${Welcome}><p class="actions">
              ${tree.total > 0 && !tree.partial && html`<button type="button" onClick=${() => setTransfer(() => ExportKeys)}>${t("exportAll")}</button>`}
              ${me.mayWriteAny && html`<button type="button" onClick=${() => setTransfer(() => ImportKeys)}>${t("import")}</button>`}</p><//>`}
    </section>
    ${Transfer && html`<${Transfer} name="" close=${() => setTransfer()} changed=${changed} />`}
    ${adds && html`<${NewKey} prefix=${isFolder ? name : foldersOf(name).at(-1) ?? ""} close=${() => setAdds(false)} changed=${changed} />`}
  </div>`;
}

const indented = (row) => ({ paddingInlineStart: `${row.depth * 16 + 6}px` });

// Loads the rest of a folder as soon as its place becomes visible.
function More({ row, load }) {
  useEffect(() => {
    load();
  }, [row.count]);
  return html`<span class="entry faint" style=${indented(row)}>${t("loadMore")}</span>`;
}

function Entry({ row }) {
  const indent = indented(row);
  const isGone = !row.keys && row.deleted;
  return html`<span class=${`entry ${isGone ? "gone" : ""}`} style=${indent}>
    <span class="twist" aria-hidden="true">${row.folder ? (row.isOpen ? "▾" : "▸") : ""}</span>
    <span class="name" title=${plain(letters(row.name))}><${Name} of=${row.name.slice(row.parent.length) || row.name} /></span>
    ${row.folder && html`<span class="count">${number(row.keys)}${row.deleted ? ` + ${number(row.deleted)} ${t("deletedShort")}` : ""}</span>`}
  </span>`;
}

const Welcome = ({ children }) => html`<div class="empty">
  <h2>${t("welcome")}</h2>
  <ul class="tips">
    <li>${t("tipSearch")}</li>
    <li>${t("tipHistory")}</li>
    <li>${t("tipDeleted")}</li>
  </ul>
  ${children}
</div>`;
