// The parts that screens are made of.
import { may, session } from "./api.js";
import { toast } from "./dialog.js";
import { Icon } from "./icons.js";
import { t } from "./language.js";
import { html, Shared, stored, useEffect, useLayoutEffect, useRef, useState } from "./view.js";

/** `same`: {openstack, nova0, python}, lists of lines that do what the screen does. */
export function Screen({ title, about, beside, actions, same, children }) {
  useEffect(() => {
    document.title = `${title} · nova0`;
  }, [title]);
  return html`<div class="heading"><h1>${title}</h1>${beside}<div class="buttons">${actions}</div></div>
    ${about && html`<p class="about">${about}</p>`}${children}<${Same} ...${same} />`;
}

const sameIsOpen = stored("localStorage", "same", false);

export const isAdminScreen = new Shared(false);

function Same({ openstack, nova0, python }) {
  // The entry nova0-admin works in the project admin, so the owner's commands for the project demo need the other one.
  const cloud = isAdminScreen.use() || (may("admin") && session.value.project.name !== "demo") ? "nova0-admin" : "nova0";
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

export function Card({ title, icon, actions, children }) {
  return html`<section class="card">
    <div class="heading"><h2>${icon && html`<${Icon} name=${icon} />`}${title}</h2><div class="buttons">${actions}</div></div>${children}
  </section>`;
}

/** `tone`: good, busy, bad or idle. The word says it, too: not everybody tells colours apart. */
export const Badge = ({ tone, children }) => html`<span class="badge ${tone}">${children}</span>`;

/** A bar that turns red when it is nearly full, unless it `isProgress`. A negative `limit` means no limit. */
export function Meter({ label, used, limit, show = String, text, isProgress }) {
  const share = limit < 0 ? 0 : Math.min(limit ? used / limit : 0, 1);
  text ??= limit < 0 ? t("{used}, no limit", { used: show(used) }) : `${show(used)} / ${show(limit)}`;
  return html`<div class="meter">
    <span>${label}</span><span class="muted">${text}</span>
    <div class="bar ${limit < 0 ? "unlimited" : ""}" aria-hidden="true"><div class=${share >= 0.9 && !isProgress && "full"} style=${{ width: `${share * 100}%` }}></div></div>
  </div>`;
}

/** [label, value] each; those without a value are left out. */
export function Facts({ facts }) {
  const given = facts.filter(([, value]) => value || value === 0);
  return html`<dl>${given.map(([label, value]) => html`<dt>${label}</dt><dd>${value}</dd>`)}</dl>`;
}

/** The placeholder of an empty list. `action` is a button or a link that adds the first item. */
export function Empty({ icon, title, text, action, compact }) {
  return html`<div class="empty ${compact ? "compact" : ""}">
    ${icon && !compact && html`<${Icon} name=${icon} />`}<b>${title}</b>${text && html`<p>${text}</p>`}${action}
  </div>`;
}

/** A command or an address with a button that copies it. */
export function Copyable({ text }) {
  const code = useRef();
  async function copy() {
    getSelection().selectAllChildren(code.current);
    try {
      await navigator.clipboard.writeText(text);
      toast(t("Copied."));
    } catch {
      toast(t("The text is selected. Copy it with the keyboard.")); // Browsers offer the clipboard only to secure sites.
    }
  }
  return html`<div class="copyable">
    <code ref=${code}>${text}</code>
    <button type="button" class="plain" aria-label=${t("Copy")} title=${t("Copy")} onClick=${copy}><${Icon} name="copy" /></button>
  </div>`;
}

/** `items` holds [label, run, CSS class] for each entry, or is a function that returns them. An `icon` hides the label. */
export function Menu({ label, icon, items }) {
  const menu = useRef();
  const [isOpen, setOpen] = useState(false);
  const close = () => setOpen(false);
  // The list has a fixed position, because a scrolling table would clip it.
  function place() {
    if (!menu.current?.open) return;
    const [anchor, list] = [menu.current.getBoundingClientRect(), menu.current.lastElementChild];
    const top = anchor.bottom + list.offsetHeight < innerHeight ? anchor.bottom + 2 : anchor.top - list.offsetHeight - 2;
    Object.assign(list.style, { top: `${Math.max(top, 4)}px`, left: `${Math.max(anchor.right - list.offsetWidth, 4)}px` });
  }
  useLayoutEffect(place);
  useEffect(() => {
    if (!isOpen) return;
    const listening = new AbortController();
    const options = { capture: true, signal: listening.signal };
    for (const name of ["pointerdown", "focusin"]) addEventListener(name, (event) => menu.current?.contains(event.target) || close(), options);
    for (const name of ["scroll", "resize"]) addEventListener(name, place, options);
    return () => listening.abort();
  }, [isOpen]);
  function toggle(event) {
    event.preventDefault();
    setOpen(!isOpen);
  }
  function leave() {
    close();
    menu.current.firstElementChild.focus();
  }
  const entries = Array.isArray(items) ? items : isOpen && items();
  if (entries && !entries.length) return null;
  return html`<details class="menu" open=${isOpen} ref=${menu} onKeyDown=${(event) => event.key === "Escape" && leave()}>
    <summary class=${icon && "plain"} aria-label=${icon && label} onClick=${toggle}>${icon ? html`<${Icon} name=${icon} />` : label}</summary>
    <div>${entries && entries.map(([text, run, tone]) => html`<button key=${text} class=${tone} onClick=${() => (leave(), run())}>${text}</button>`)}</div>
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
