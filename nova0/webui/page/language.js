// Texts are written in English where they are used; catalogue.json has each of them in the other languages.
import { Shared, stored } from "./view.js";

export const LANGUAGES = { en: "English", "zh-CN": "简体中文" };
const chosen = stored("localStorage", "language", navigator.language.startsWith("zh") ? "zh-CN" : "en");
export const language = new Shared("en");
let texts = {};

/** `t("Delete {name}?", {name})`. The text must be a literal: a test finds it there. */
export function t(text, values = {}) {
  return (texts[text] ?? text).replace(/\{(\w+)\}/g, (_, name) => values[name]);
}

export async function setLanguage(code = chosen.value) {
  if (!(code in LANGUAGES)) code = "en";
  texts = code === "en" ? {} : (await (await fetch(new URL("catalogue.json", import.meta.url))).json())[code];
  document.documentElement.lang = code;
  if (code !== chosen.value) chosen.set(code);
  language.set(code);
}
