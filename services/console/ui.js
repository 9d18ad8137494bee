// Common parts of all screens.

import { useCallback, useEffect, useLayoutEffect, useRef, useState } from "./vendor/hooks.js";
import { language, t } from "./texts.js";
import { foldersOf } from "./names.js";
import { address, route } from "./route.js";
import { Name, html } from "./visible.js";

export { html };

export const number = (value) => new Intl.NumberFormat(language()).format(value);

export function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  let value = bytes;
  while (value >= 1024 && unit < units.length - 1) {
    value /= 1024;
    unit += 1;
  }
  return `${new Intl.NumberFormat(language(), { maximumFractionDigits: value < 10 && unit ? 1 : 0 }).format(value)} ${units[unit]}`;
}

export function duration(seconds) {
  if (seconds < 60) return t("seconds", { n: Math.floor(seconds) });
  if (seconds < 3600) return t("minutes", { n: Math.floor(seconds / 60) });
  if (seconds < 172800) return t("hours", { n: Math.floor(seconds / 3600) });
  return t("days", { n: Math.floor(seconds / 86400) });
}

// The time of a change: of today without the date.
export function clock(text) {
  const time = new Date(text);
  const isToday = time.toDateString() === new Date().toDateString();
  return time.toLocaleString(language(), isToday ? { timeStyle: "medium" } : { dateStyle: "medium", timeStyle: "short" });
}

// Why a change was made, if it was no plain put or delete.
export const cause = (change) => (change.cause ? t(`cause.${change.cause}`, {}, "") : "");

// The text of an error, in the user's language if its kind is known.
export const problemText = (problem) => t(`problem.${problem.kind}`, problem.facts ?? {}, problem.message);

// Loads something: {data, problem, loading, reload}. A newer request cancels the older one.
export function useLoaded(load, inputs) {
  const [state, setState] = useState({ loading: true });
  const [turn, setTurn] = useState(0);
  useEffect(() => {
    const control = new AbortController();
    setState((before) => ({ ...before, loading: true }));
    load(control.signal).then(
      (data) => !control.signal.aborted && setState({ data, loading: false }),
      (problem) => !control.signal.aborted && setState((before) => ({ ...before, problem, loading: false })),
    );
    return () => control.abort();
  }, [...inputs, turn]);
  return { ...state, reload: useCallback(() => setTurn((before) => before + 1), []) };
}

// Loads something again and again. A slow request is awaited, so that its error shows.
export function usePolled(load, seconds) {
  const loaded = useLoaded(load, []);
  useInterval(() => loaded.loading || loaded.reload(), seconds);
  return loaded;
}

// Repeats something while the tab is visible.
export function useInterval(act, seconds) {
  const latest = useRef(act);
  latest.current = act;
  useEffect(() => {
    const timer = setInterval(() => document.visibilityState === "visible" && latest.current(), seconds * 1000);
    return () => clearInterval(timer);
  }, [seconds]);
}

export const Notice = ({ problem, level = "bad", children }) =>
  html`<p class="notice ${level}" role=${level === "bad" ? "alert" : "status"}>${problem ? problemText(problem) : children}${problem?.status === 503 &&
    route().screen !== "cluster" && html` <a href="#/cluster">${t("seeCluster")}</a>`}</p>`;

export const KeyLink = ({ of }) => html`<a class="path" href=${address("key", of)}><${Name} of=${of} /></a>`;

// A name whose folders are links. `link(folder, content)` makes one.
export function Crumbs({ of, link = (folder, content) => html`<a href=${address("folder", folder)}>${content}</a>` }) {
  const folders = foldersOf(of);
  const part = (name, at) => html`<${Name} of=${name.slice(folders[at - 1]?.length)} />`;
  return html`<span class="crumbs">${folders.map((folder, at) => link(folder, part(folder, at)))}${part(of, folders.length)}</span>`;
}

// A table that scrolls sideways if it must. A heading is a text's name; ">" in front aligns it to the right.
export const Table = ({ label, heads, kind, children }) =>
  html`<div class="scroll" tabindex="0" role="region" aria-label=${label}><table class=${kind}>
    <thead><tr>${heads.map((head) => (head ? html`<th class=${head[0] === ">" ? "right" : ""}>${t(head.replace(">", ""))}</th>` : html`<td></td>`))}</tr></thead>
    <tbody>${children}</tbody></table></div>`;

export function Copy({ text, label }) {
  const [done, setDone] = useState(false);
  const copy = () => {
    const area = document.createElement("textarea"); // navigator.clipboard is missing over plain HTTP
    area.value = text;
    area.className = "unseen";
    const within = document.querySelector("dialog[open]") ?? document.body;
    within.append(area);
    area.select();
    document.execCommand("copy");
    area.remove();
    setDone(true);
    setTimeout(() => setDone(false), 1500);
  };
  return html`<button type="button" class="quiet" onClick=${copy}>${done ? t("copied") : label ?? t("copy")}</button>`;
}

// A shell command for the same answer.
export const Curl = ({ line }) =>
  html`<details class="curl"><summary>${t("inShell")}</summary><div><code>${line}</code><${Copy} text=${line} /></div></details>`;

export function Dialog({ title, close, children, wide }) {
  const ref = useRef();
  useEffect(() => {
    const dialog = ref.current;
    dialog.showModal();
    dialog.querySelector("[data-first]")?.focus();
    return () => dialog.close();
  }, []);
  const id = useRef(`d${Math.random().toString(36).slice(2)}`).current;
  return html`<dialog ref=${ref} class=${wide ? "wide" : ""} aria-labelledby=${id}
    onCancel=${(event) => {
      event.preventDefault();
      close();
    }}>
    <header><h2 id=${id}>${title}</h2><button type="button" class="quiet close" aria-label=${t("close")} onClick=${close}>✕</button></header>
    ${children}
  </dialog>`;
}

export const STAY = Symbol("stay"); // returned by `act` of a dialog that has another step

// A dialog that runs an action after confirmation. For irreversible actions, the user has to type a word. While there is
// nothing to do, it is `idle` and can only be closed.
export function Confirm({ title, action, act, close, typed, danger, wide, idle, children }) {
  const [problem, setProblem] = useState();
  const [busy, setBusy] = useState(false);
  const [word, setWord] = useState("");
  const submit = async (event) => {
    event.preventDefault();
    setBusy(true);
    setProblem();
    try {
      if ((await act()) === STAY) setBusy(false);
      else close();
    } catch (failed) {
      setProblem(failed);
      setBusy(false);
    }
  };
  return html`<${Dialog} title=${title} close=${close} wide=${wide}>
    <form onSubmit=${submit}>
      ${children}
      ${typed && html`<label class="field">${t("typeToConfirm", { word: typed })}
        <input value=${word} onInput=${(event) => setWord(event.target.value)} autocomplete="off" spellcheck="false" /></label>`}
      ${problem && html`<${Notice} problem=${problem} />`}
      <footer>
        <button type="button" onClick=${close}>${t(idle ? "close" : "cancel")}</button>
        ${!idle && html`<button class=${danger ? "danger" : "primary"} disabled=${busy || (typed && word !== typed)}>${busy ? t("working") : action}</button>`}
      </footer>
    </form>
  <//>`;
}

// A long list that renders only its visible rows. `render(row, index)` returns the content of a row.
export function Rows({ rows, height = 32, render, label, role = "listbox", chosen = -1, choose, onKeyDown, rowProps }) {
  const ref = useRef();
  const [top, setTop] = useState(0);
  const [room, setRoom] = useState(800);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => setRoom(entry.contentRect.height));
    observer.observe(ref.current);
    return () => observer.disconnect();
  }, []);
  useEffect(() => {
    const box = ref.current;
    if (chosen < 0) return;
    if (chosen * height < box.scrollTop) box.scrollTop = chosen * height;
    else if ((chosen + 1) * height > box.scrollTop + room) box.scrollTop = (chosen + 1) * height - room;
  }, [chosen]);
  const first = Math.max(0, Math.floor(top / height) - 8);
  const last = Math.min(rows.length, Math.ceil((top + room) / height) + 8);
  const item = role === "tree" ? "treeitem" : "option";
  return html`<div class="rows" ref=${ref} tabindex="0" role=${role} aria-label=${label} onKeyDown=${onKeyDown}
    aria-activedescendant=${chosen >= first && chosen < last ? `row-${chosen}` : undefined}
    onScroll=${(event) => setTop(event.target.scrollTop)}>
    <div class="height" role="presentation" style=${{ height: `${rows.length * height}px` }}>
      ${rows.slice(first, last).map((row, at) => {
        const index = first + at;
        return html`<div key=${row.id ?? index} id=${`row-${index}`} role=${item} aria-selected=${index === chosen ? "true" : "false"}
          class="row" style=${{ top: `${index * height}px`, height: `${height}px` }} onClick=${() => choose?.(row, index)}
          ...${rowProps?.(row, index) ?? {}}>${render(row, index)}</div>`;
      })}
    </div>
  </div>`;
}
