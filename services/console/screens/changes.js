// Live changes, the newest on top. Each opens its difference and can be undone.

import { useEffect, useRef, useState } from "../vendor/hooks.js";
import { Crumbs, Curl, Notice, Rows, cause, clock, html, number } from "../ui.js";
import { t } from "../texts.js";
import { curl, follow, get } from "../api.js";
import { foldersOf, letters, named } from "../names.js";
import { Name, plain } from "../visible.js";
import { address } from "../route.js";
import { Change } from "./key.js";
import { Restore } from "./restore.js";

const KEPT = 5000;
const KEPT_OF_KEY = 200; // so that a busy key displaces no others
const BUSY = 4; // changes from which a key is folded
const PAST = 500; // revisions shown at first
const AGAIN_MS = 2000;

// The changes to keep, the newest first. Each has the number of changes of its key so far.
function kept(events) {
  const newest = new Map();
  return events.filter(({ name, count }) => {
    if (!newest.has(name)) newest.set(name, count);
    return newest.get(name) - count < KEPT_OF_KEY;
  }).slice(0, KEPT);
}

// One row for each busy key: its newest change.
function folded(events) {
  const busy = new Set();
  return events.flatMap((event) => {
    if (busy.has(event.name)) return [];
    if (event.count < BUSY) return [event];
    busy.add(event.name);
    return [{ ...event, isFolded: true }];
  });
}

// A name has to contain each word, and none of those with a minus in front.
function matches(name, words) {
  const text = letters(name).toLowerCase();
  return words.every((word) => (word[0] === "-" ? word === "-" || !text.includes(word.slice(1)) : text.includes(word)));
}

// A name that loses its beginning first if there is no room.
function Shortened({ name }) {
  const folder = foldersOf(name).at(-1) ?? "";
  return html`<span class="name shortened" title=${plain(letters(name))}><${Name} of=${folder} /><${Name} of=${name.slice(folder.length)} /></span>`;
}

export function Changes({ route, me }) {
  const prefix = route.name;
  const [events, setEvents] = useState([]);
  const [problem, setProblem] = useState();
  const [paused, setPaused] = useState(false);
  const [words, setWords] = useState("");
  const [folds, setFolds] = useState(true);
  const [hidden, setHidden] = useState([]);
  const [chosen, setChosen] = useState();
  const [undoes, setUndoes] = useState();
  const waiting = useRef([]);
  const isPaused = useRef(false);
  isPaused.current = paused;

  useEffect(() => {
    let control = new AbortController();
    let last;
    let timer;
    const take = () => {
      if (isPaused.current || !waiting.current.length) return;
      const news = waiting.current.splice(0);
      setEvents((before) => {
        const counts = new Map(before.toReversed().map((event) => [event.name, event.count]));
        const known = new Set(before.map((event) => event.id)); // a revision that was cut is sent again
        const counted = news.filter(({ id }) => !known.has(id) && known.add(id)).map((event) => {
          counts.set(event.name, (counts.get(event.name) ?? 0) + 1);
          return { ...event, count: counts.get(event.name) };
        });
        return kept([...counted.reverse(), ...before]);
      });
    };
    const tell = (event) => {
      setProblem();
      if (event.type === "problem") throw Object.assign(new Error(event.detail), { kind: event.problem.split(":").pop() });
      if (event.end || event.type === "progress") last = event.revision;
      if (event.type === "progress") return;
      waiting.current.push({ ...event, name: named(event), seen: event.revision > begin ? new Date() : null, id: `${event.revision}/${named(event)}` });
      if (waiting.current.length > KEPT) waiting.current.splice(0, waiting.current.length - KEPT);
    };
    let begin = Infinity;
    const run = async () => {
      while (!control.signal.aborted) {
        try {
          if (last === undefined) {
            const status = await get("/tree?limit=1", control.signal);
            begin = status.revision;
            last = Math.max(1, begin - PAST);
          }
          await follow(`/watch?prefix=${prefix}&values=false&who=true&since=${last}`, tell, control.signal);
          setProblem();
        } catch (failed) {
          if (control.signal.aborted) return;
          if (failed.kind === "compacted") last = failed.facts?.compact_revision ?? undefined;
          else setProblem(failed);
        }
        await new Promise((done) => setTimeout(done, AGAIN_MS));
      }
    };
    const seen = () => {
      if (document.visibilityState === "hidden") control.abort(); // a browser opens only six connections to a host
      else if (control.signal.aborted) {
        control = new AbortController();
        run();
      }
    };
    setEvents([]);
    waiting.current = [];
    run();
    timer = setInterval(take, 200);
    document.addEventListener("visibilitychange", seen);
    return () => {
      control.abort();
      clearInterval(timer);
      document.removeEventListener("visibilitychange", seen);
    };
  }, [prefix]);

  const wanted = words.toLowerCase().split(/\s+/).filter(Boolean);
  const matching = events.filter(({ name }) => !hidden.includes(name) && (!wanted.length || matches(name, wanted)));
  const rows = folds ? folded(matching) : matching;
  const at = rows.findIndex((event) => (event.isFolded ? event.name === chosen?.name : event.id === chosen?.id));
  const total = folded(matching).reduce((sum, event) => sum + (event.isFolded ? event.count : 1), 0);
  const hide = () => {
    setHidden([...hidden, chosen.name]);
    setChosen();
  };
  return html`<div class=${`split ${chosen ? "has-detail" : ""}`}>
    <section class="side" aria-label=${t("changes")}>
      <div class="bar">
        <button type="button" aria-pressed=${paused ? "true" : "false"} onClick=${() => setPaused(!paused)}>${paused ? t("goOn") : t("pause")}</button>
        <input type="search" placeholder=${t("filterHint")} aria-label=${t("filter")} value=${words} onInput=${(event) => setWords(event.target.value)} />
        <label class="check"><input type="checkbox" checked=${folds} onChange=${(event) => setFolds(event.target.checked)} />${t("fold")}</label>
        ${prefix && html`<a class="chip" href="#/changes" title=${t("allChanges")}><${Name} of=${prefix} /> ✕</a>`}
        ${hidden.map((name) => html`<button type="button" class="chip" onClick=${() => setHidden(hidden.filter((each) => each !== name))}>${t("without", { key: html`<${Name} of=${name} />` })} ✕</button>`)}
      </div>
      ${problem && html`<${Notice} problem=${problem} />`}
      ${!rows.length && html`<p class="empty">${t("noChanges")}</p>`}
      <${Rows} rows=${rows} label=${t("changes")} chosen=${at} choose=${setChosen} onKeyDown=${(event) => {
        const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
        if (!step || !rows[at + step]) return;
        event.preventDefault();
        setChosen(rows[at + step]);
      }} render=${(event) => html`<span class="entry">
          <span class=${`mark ${event.type}`}>${t(`event.${event.type === "put" && event.version === 1 ? "new" : event.type}`)}</span>
          <${Shortened} name=${event.name} />
          ${event.isFolded && html`<span class="times">×${number(event.count)}</span>`}
          <span class="count">${event.user && `${event.user} · `}${event.time ? clock(event.time) : event.seen ? event.seen.toLocaleTimeString() : number(event.revision)}</span>
        </span>`} />
      <p class="foot faint"><span class=${problem || paused ? "" : "live"}>${t(problem ? "interrupted" : paused ? "paused" : "live")}</span> · ${t("changeCount", { n: total })}${!me.root && ` · ${t("partial")}`}</p>
    </section>
    <section class="detail" aria-label=${t("details")}>
      ${chosen
        ? html`<${Details} key=${chosen.id} event=${chosen} me=${me} hide=${hide} back=${() => setChosen()} undo=${() => setUndoes(chosen.revision)} />`
        : html`<div class="empty"><p>${t("chooseChange")}</p></div>`}
      <${Curl} line=${curl("GET", `/watch?prefix=${prefix}`, undefined, "application/x-ndjson")} />
    </section>
    ${undoes && html`<${Restore} wanted=${{ revision: undoes }} title=${t("undoTitle", { revision: undoes })} close=${() => setUndoes()} changed=${() => {}} />`}
  </div>`;
}

const Details = ({ event, me, back, undo, hide }) => html`<article>
  <header class="title"><button type="button" class="back link" onClick=${back}>← ${t("changes")}</button>
    <h2 class="path"><${Crumbs} of=${event.name} /></h2></header>
  <p class="actions"><span class="faint">${[t("revisionN", { n: event.revision }), event.user, event.time && clock(event.time), cause(event)].filter(Boolean).join(" · ")}</span>
    <span class="space"></span>
    <a class="button" href=${address("key", event.name, "history")}>${t("history")}</a>
    <button type="button" onClick=${hide}>${t("hideKey")}</button>
    ${me.mayWrite(event.name) && html`<button type="button" onClick=${undo}>${t("undo")}</button>`}</p>
  <${Change} name=${event.name} version=${{ ...event, deleted: event.type === "delete" }} />
</article>`;
