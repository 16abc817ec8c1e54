// What every screen draws with: Preact, htm's templates, and values that several components share.
// Templates make text nodes and attributes, never markup: that is what keeps a name from being a script.
import { h } from "preact";
import { useLayoutEffect, useReducer } from "./vendor/preact/hooks.mjs";
import htm from "./vendor/htm/htm.mjs";

export { render } from "preact";
export { useEffect, useErrorBoundary, useId, useLayoutEffect, useRef, useState } from "./vendor/preact/hooks.mjs";
export const html = htm.bind(h);

/** A value outside any component. Those that `use()` it are drawn again when it is set. */
export class Shared {
  #listeners = new Set();

  constructor(value) {
    this.value = value;
  }

  set(value) {
    this.value = value;
    for (const listener of [...this.#listeners]) listener(value);
  }

  /** Returns the function that stops it. */
  listen(listener) {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  use() {
    const [, draw] = useReducer((count) => count + 1, 0);
    useLayoutEffect(() => this.listen(draw), [this]);
    return this.value;
  }
}

/** One that outlives the page in `storage`, as JSON. */
export function stored(storage, name, otherwise) {
  const key = `nova0:${location.pathname}:${name}`;
  const shared = new Shared(otherwise);
  try {
    shared.value = JSON.parse(window[storage].getItem(key)) ?? otherwise;
    shared.listen((value) => window[storage].setItem(key, JSON.stringify(value)));
  } catch (error) {
    console.info(`${name} lasts only as long as this page:`, error.message);
  }
  return shared;
}

/** "#/servers/ID/log" as ["servers", ID, "log"]. */
export const route = new Shared(readRoute());
addEventListener("hashchange", () => route.set(readRoute()));

function readRoute() {
  return location.hash.split("/").slice(1);
}

const narrow = matchMedia("(max-width: 50rem)"); // This is the breakpoint in page.css.
export const isPhone = new Shared(narrow.matches);
narrow.addEventListener("change", () => isPhone.set(narrow.matches));
