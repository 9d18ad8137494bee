// The frame of the console: navigation, search, sign-in, language and colours.

import { render } from "./vendor/preact.js";
import { useEffect, useRef, useState } from "./vendor/hooks.js";
import { Dialog, Notice, html, number, problemText, useInterval } from "./ui.js";
import { LANGUAGES, language, speak, t } from "./texts.js";
import { get, inherit, isSignedIn, onSession, signIn, signOut } from "./api.js";
import { encodeText, named } from "./names.js";
import { withRights } from "./rights.js";
import { Name, Text } from "./visible.js";
import { SCREENS, go, route } from "./route.js";
import { Keys } from "./screens/keys.js";
import { Changes } from "./screens/changes.js";
import { Cluster } from "./screens/cluster.js";
import { Clients } from "./screens/clients.js";
import { Leases } from "./screens/leases.js";
import { Access } from "./screens/access.js";

const VIEWS = { keys: Keys, changes: Changes, cluster: Cluster, clients: Clients, leases: Leases, access: Access };
const COLOURS = ["auto", "light", "dark"];
const stored = (name, otherwise) => localStorage.getItem(`quorate-${name}`) ?? otherwise;
const store = (name, value) => localStorage.setItem(`quorate-${name}`, value);

function App() {
  const [place, setPlace] = useState(route());
  const [me, setMe] = useState();
  const [problem, setProblem] = useState();
  const [helps, setHelps] = useState(false);
  const [colours, setColours] = useState(stored("colours", "auto"));
  const [, setTongue] = useState(language());
  const search = useRef();
  const asking = useRef();

  const identify = () => {
    asking.current?.abort();
    const { signal } = (asking.current = new AbortController());
    const settle = (found, failed) => {
      if (signal.aborted) return;
      asking.current = undefined;
      setMe(found && withRights(found));
      setProblem(failed);
    };
    get("/me", signal).then(settle, (failed) => settle(undefined, failed));
  };
  useEffect(() => {
    addEventListener("hashchange", () => setPlace(route()));
    inherit().then(() => {
      onSession(() => {
        setMe(); // removes every screen with all that it has loaded
        identify();
      });
      identify();
    });
  }, []);
  const isKnown = me && (!me.enabled || me.name);
  useInterval(() => isKnown || asking.current || identify(), 5);
  useEffect(() => {
    const press = (event) => {
      const isWriting = event.target.closest("input, textarea, select, dialog");
      if (isWriting || event.ctrlKey || event.metaKey || event.altKey || stored("letters", "on") === "off") return;
      if (event.key === "/") search.current?.focus();
      else if (event.key === "?") setHelps(true);
      else if ("eh".includes(event.key)) dispatchEvent(new CustomEvent("shortcut", { detail: event.key }));
      else return;
      event.preventDefault();
    };
    addEventListener("keydown", press);
    return () => removeEventListener("keydown", press);
  }, []);
  document.documentElement.dataset.colours = colours;
  document.documentElement.lang = language();
  document.title = `${t(place.screen)} – Quorate`;

  if (problem?.status === 401 || problem?.kind === "permission-denied") return html`<${SignIn} />`; // such as a certificate of no user
  if (problem) return html`<main id="main"><${Cluster} me=${{}}><${Notice} problem=${problem} /><//></main>`;
  if (!me) return html`<main class="page"><p>${t("loading")}</p></main>`;
  if (!isKnown && !me.has_leader) return html`<main id="main"><${Cluster} me=${{}}><${Notice} level="note">${t("noSignIn")}<//><//></main>`;
  if (!isKnown) return html`<${SignIn} />`;
  const View = VIEWS[place.screen];
  return html`
    <a class="skip" href="#main" onClick=${(event) => {
      event.preventDefault();
      document.getElementById("main").focus();
    }}>${t("skip")}</a>
    <header class="top">
      <a class="brand" href="#/keys"><img src="icon.svg" alt="" width="24" height="24" /><span>Quorate</span></a>
      <${Search} input=${search} />
      <div class="tools">
        <select aria-label=${t("language")} value=${language()} onChange=${(event) => {
          speak(event.target.value);
          setTongue(event.target.value);
        }}>${Object.entries(LANGUAGES).map(([code, name]) => html`<option value=${code} lang=${code}>${name}</option>`)}</select>
        <select aria-label=${t("colours")} value=${colours} onChange=${(event) => {
          store("colours", event.target.value);
          setColours(event.target.value);
        }}>${COLOURS.map((each) => html`<option value=${each}>${t(`colours.${each}`)}</option>`)}</select>
        <button type="button" class="quiet" aria-label=${t("help")} onClick=${() => setHelps(true)}>?</button>
        <span class="who">${me.name && html`<b><${Text} of=${me.name} /></b>`}${me.member && html`<span class="faint">${t("onMember", { member: html`<${Text} of=${me.member} />` })}</span>`}</span>
        ${isSignedIn() && html`<button type="button" class="quiet" onClick=${() => signOut()}>${t("signOut")}</button>`}
      </div>
    </header>
    <nav class="screens" aria-label=${t("screens")}>
      ${SCREENS.map((screen) => html`<a href=${`#/${screen}`} aria-current=${screen === place.screen ? "page" : undefined}>${t(screen)}</a>`)}
      ${me.console !== "on" && html`<span class="chip">${t("readOnly")}</span>`}
    </nav>
    <main id="main" tabindex="-1"><${View} key=${place.screen} route=${place} me=${me} /></main>
    ${helps && html`<${Help} close=${() => setHelps(false)} />`}`;
}

function SignIn() {
  const [who, setWho] = useState({ name: "", password: "" });
  const [problem, setProblem] = useState();
  useEffect(() => document.querySelector("[data-first]").focus(), []);
  const submit = async (event) => {
    event.preventDefault();
    try {
      await signIn(who.name, who.password);
    } catch (failed) {
      setProblem(failed);
    }
  };
  return html`<main class="sign-in"><form class="card" onSubmit=${submit}>
    <h1><img src="icon.svg" alt="" width="32" height="32" /> Quorate</h1>
    <label class="field">${t("name")}<input required data-first autocomplete="username" value=${who.name} onInput=${(event) => setWho({ ...who, name: event.target.value })} /></label>
    <label class="field">${t("password")}<input type="password" required autocomplete="current-password" value=${who.password} onInput=${(event) => setWho({ ...who, password: event.target.value })} /></label>
    ${problem && html`<${Notice} problem=${problem} />`}
    <button class="primary">${t("signIn")}</button>
  </form></main>`;
}

// Searches for keys while the user types. A long search shows its progress.
function Search({ input }) {
  const [words, setWords] = useState("");
  const [where, setWhere] = useState("keys");
  const [found, setFound] = useState();
  const [chosen, setChosen] = useState(0);
  const [isOpen, setOpen] = useState(false);
  useEffect(() => {
    setFound();
    setChosen(0);
    if (!words.trim()) return undefined;
    const control = new AbortController();
    const timer = setTimeout(async () => {
      const sum = { hits: [], searched: 0 };
      let cursor = "";
      try {
        do {
          const page = await get(`/search?q=${encodeText(words)}&in=${where}&limit=50&time=0.5&cursor=${cursor}`, control.signal);
          sum.hits = [...sum.hits, ...page.hits];
          sum.searched += page.searched ?? 0;
          setFound({ ...page, ...sum });
          cursor = sum.hits.length < 50 ? page.next : undefined;
        } while (cursor);
      } catch (problem) {
        if (!control.signal.aborted) setFound({ problem, hits: [] });
      }
    }, 150);
    return () => {
      clearTimeout(timer);
      control.abort();
    };
  }, [words, where]);
  const open = (hit) => {
    go("key", named(hit));
    setWords("");
    input.current.blur();
  };
  const onKeyDown = (event) => {
    const last = (found?.hits.length ?? 0) - 1;
    if (event.key === "ArrowDown") setChosen(Math.min(last, chosen + 1));
    else if (event.key === "ArrowUp") setChosen(Math.max(0, chosen - 1));
    else if (event.key === "Enter" && found?.hits[chosen]) open(found.hits[chosen]);
    else if (event.key === "Escape") setWords("");
    else return;
    event.preventDefault();
  };
  const within = (event) => event.currentTarget.contains(event.relatedTarget);
  return html`<search class="search" onFocusIn=${() => setOpen(true)} onFocusOut=${(event) => within(event) || setOpen(false)}>
    <input ref=${input} type="search" role="combobox" aria-expanded=${found && isOpen ? "true" : "false"} aria-controls=${found && isOpen ? "hits" : undefined} aria-autocomplete="list"
      aria-activedescendant=${found?.hits.length ? `hit-${chosen}` : undefined} aria-label=${t("search")} placeholder=${t("searchHint")}
      autocomplete="off" spellcheck="false" value=${words} onInput=${(event) => setWords(event.target.value)} onKeyDown=${onKeyDown} />
    <select aria-label=${t("searchIn")} value=${where} onChange=${(event) => setWhere(event.target.value)}>
      <option value="keys">${t("inKeys")}</option><option value="values">${t("inValues")}</option></select>
    ${found && isOpen && html`<div class="hits">
      <ul id="hits" role="listbox" aria-label=${t("hits")}>${found.hits.map((hit, at) => html`<li id=${`hit-${at}`} role="option" aria-selected=${at === chosen ? "true" : "false"}
        onMouseDown=${(event) => event.preventDefault()} onClick=${() => open(hit)}><${Name} of=${named(hit)} /></li>`)}</ul>
      <p class="faint" role="status">${found.problem
        ? problemText(found.problem)
        : found.complete && !found.hits.length
          ? t("noHits")
          : found.complete || found.hits.length >= 50
            ? t("hitCount", { n: found.hits.length })
            : where === "values" ? t("loading") : t("searched", { n: number(found.searched), total: number(found.total) })}</p>
    </div>`}
  </search>`;
}

function Help({ close }) {
  const [letters, setLetters] = useState(stored("letters", "on") === "on");
  const keys = [["/", "search"], ["↑ ↓ ← →", "helpArrows"], ["e", "edit"], ["h", "history"], ["?", "help"]];
  return html`<${Dialog} title=${t("help")} close=${close}>
    <dl class="shortcuts">${keys.map(([key, text]) => html`<div><dt><kbd>${key}</kbd></dt><dd>${t(text)}</dd></div>`)}</dl>
    <label class="check"><input type="checkbox" checked=${letters} onChange=${(event) => {
      store("letters", event.target.checked ? "on" : "off");
      setLetters(event.target.checked);
    }} />${t("letters")}</label>
    <p><a href="../docs">${t("apiDocs")}</a></p>
  <//>`;
}

render(html`<${App} />`, document.getElementById("app"));
