// The parts that screens are made of.
import { may } from "./api.js";
import { t } from "./language.js";
import { html, stored, useEffect, useLayoutEffect, useRef, useState } from "./view.js";

/** `same`: {openstack, nova0, python}, lists of lines that do what the screen does. */
export function Screen({ title, beside, actions, same, children }) {
  useEffect(() => {
    document.title = `${title} · nova0`;
  }, [title]);
  return html`<div class="heading"><h1>${title}</h1>${beside}<div class="buttons">${actions}</div></div>
    ${children}<${Same} ...${same} />`;
}

const sameIsOpen = stored("localStorage", "same", false);

function Same({ openstack, nova0, python }) {
  const cloud = may("admin") ? "nova0-admin" : "nova0";
  const ways = [
    ["openstack", openstack, [`export OS_CLOUD=${cloud}`]],
    ["nova0", nova0, [`export OS_CLOUD=${cloud}`]],
    ["Python", python, ["import openstack", `cloud = openstack.connect("${cloud}")`]],
  ];
  return html`<details class="same" open=${sameIsOpen.use()} onToggle=${(event) => sameIsOpen.set(event.target.open)}>
    <summary>${t("Equivalent CLI and Python commands")}</summary>
    <div class="cards">
      ${ways.map(([name, lines, first]) => html`<section>
        <h2>${name}</h2>
        ${lines ? html`<pre tabindex="0" data-way=${name}>${[...first, ...lines].join("\n")}</pre>`
          : html`<p class="muted">${t("{name} has no command for this.", { name })}</p>`}
      </section>`)}
    </div>
  </details>`;
}

/** What `useData` gave: its error, and `show(data)` once there is any. */
export function loaded({ data, error }, show) {
  const waits = data === undefined;
  return html`${error && html`<p class="problem" role="alert">${error.message}</p>`}
    ${waits ? !error && html`<p class="muted loading">${t("Loading…")}</p>` : show(data)}`;
}

export function Card({ title, actions, children }) {
  return html`<section class="card">
    <div class="heading"><h2>${title}</h2><div class="buttons">${actions}</div></div>${children}
  </section>`;
}

/** `tone`: good, busy, bad or idle. The word says it, too: not everybody tells colours apart. */
export const Badge = ({ tone, children }) => html`<span class="badge ${tone}">${children}</span>`;

/** A bar, red when nearly full unless it `isProgress`. A `limit` below 0 is none. */
export function Meter({ label, used, limit, show = String, isProgress }) {
  const share = limit < 0 ? 0 : Math.min(limit ? used / limit : 0, 1);
  const text = limit < 0 ? t("{used}, no limit", { used: show(used) }) : `${show(used)} / ${show(limit)}`;
  return html`<div class="meter">
    <span>${label}</span><span class="muted">${text}</span>
    <div class="bar" aria-hidden="true"><div class=${share >= 0.9 && !isProgress && "full"} style=${{ width: `${share * 100}%` }}></div></div>
  </div>`;
}

/** [label, value] each; those without a value are left out. */
export function Facts({ facts }) {
  const given = facts.filter(([, value]) => value || value === 0);
  return html`<dl>${given.map(([label, value]) => html`<dt>${label}</dt><dd>${value}</dd>`)}</dl>`;
}

const ROW_PX = 44; // as in page.css
const WHOLE_UP_TO = 60; // rows; of a longer table only those in sight are drawn
const BEYOND = 6; // rows above and below those

/** `columns`: {title, cell(row), class} each; falsy ones are left out. The class "wide" is hidden on a phone. */
export function Table({ label, columns, rows, empty }) {
  const box = useRef();
  const [top, setTop] = useState(0);
  const isLong = rows.length > WHOLE_UP_TO;
  const scrolled = () => setTop(Math.floor((box.current?.scrollTop ?? 0) / ROW_PX));
  useLayoutEffect(scrolled, [rows.length]);
  if (!rows.length) return html`<p class="empty">${empty}</p>`;
  const shown = columns.filter(Boolean);
  const count = isLong ? Math.ceil(innerHeight / ROW_PX) + 2 * BEYOND : rows.length;
  const first = Math.max(Math.min(top - BEYOND, rows.length - count), 0);
  const gap = (lines) => lines > 0 && html`<tr aria-hidden="true" style=${{ height: `${lines * ROW_PX}px` }}></tr>`;
  return html`<div class="table ${isLong ? "long" : ""}" ref=${box} onScroll=${scrolled} tabindex="0" role="group" aria-label=${label}>
    <table aria-rowcount=${rows.length + 1}>
      <thead><tr aria-rowindex="1">${shown.map((one) => html`<th class=${one.class}>${one.title}</th>`)}</tr></thead>
      <tbody>
        ${gap(first)}
        ${rows.slice(first, first + count).map((row, at) => html`<tr key=${row.id ?? first + at} aria-rowindex=${first + at + 2}>
          ${shown.map((one) => html`<td class=${one.class}>${one.cell(row)}</td>`)}
        </tr>`)}
        ${gap(rows.length - first - count)}
      </tbody>
    </table>
  </div>`;
}

/** The column of a row's buttons: `of(row)` gives [label, run] each, or something falsy. */
export function buttonsColumn(of) {
  const button = ([label, run]) => html`<button key=${label} onClick=${run}>${label}</button>`;
  return {
    title: html`<span class="unseen">${t("Actions")}</span>`,
    class: "actions",
    cell: (row) => of(row).filter(Boolean).map(button),
  };
}

/** `items`: [label, run] each. */
export function Menu({ label, items }) {
  const menu = useRef();
  const close = () => menu.current?.removeAttribute("open");
  useEffect(() => {
    const outside = (event) => menu.current?.contains(event.target) || close();
    addEventListener("pointerdown", outside);
    addEventListener("focusin", outside);
    return () => ["pointerdown", "focusin"].forEach((name) => removeEventListener(name, outside));
  }, []);
  function leave() {
    close();
    menu.current.firstElementChild.focus();
  }
  if (!items.length) return null;
  return html`<details class="menu" ref=${menu} onKeyDown=${(event) => event.key === "Escape" && leave()}>
    <summary>${label}</summary>
    <div>${items.map(([text, run]) => html`<button key=${text} onClick=${() => (leave(), run())}>${text}</button>`)}</div>
  </details>`;
}

/** `tabs`: [href, label, isCurrent] each. */
export function Tabs({ label, tabs }) {
  return html`<nav class="tabs" aria-label=${label}>
    ${tabs.map(([href, text, isCurrent]) => html`<a href=${href} aria-current=${isCurrent && "page"}>${text}</a>`)}
  </nav>`;
}

export function download(name, text) {
  const href = URL.createObjectURL(new Blob([text], { type: "application/octet-stream" }));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 10_000);
}
