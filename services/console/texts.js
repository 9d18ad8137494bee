// Texts in the user's language. If a text has two forms, the one before the bar is the singular.

import { en } from "./texts-en.js";
import { zh } from "./texts-zh.js";

export const LANGUAGES = { en: "English", zh: "简体中文" };
const TEXTS = { en, zh };
const STORED = "quorate-language";

let spoken = localStorage.getItem(STORED) ?? (navigator.language.startsWith("zh") ? "zh" : "en");

export const language = () => spoken;

export function speak(code) {
  spoken = code;
  localStorage.setItem(STORED, code);
}

// A string, or a list of parts if a fact is an element.
export function t(name, facts = {}, otherwise = name) {
  const text = TEXTS[spoken][name];
  if (text === undefined) return otherwise;
  const [one, many = one] = text.split("|");
  const parts = (facts.n === 1 ? one : many).split(/\{(\w+)\}/).map((part, at) => {
    const value = at % 2 ? facts[part] ?? `{${part}}` : part;
    return typeof value === "number" ? value.toLocaleString(spoken) : value;
  });
  return parts.every((part) => typeof part === "string") ? parts.join("") : parts;
}
