import { identity, may } from "../api.js";
import { time } from "../format.js";
import { t } from "../language.js";
import { servers, useData } from "../live.js";
import { html, useEffect, useMemo, useState } from "../view.js";
import { loaded, Screen, Table } from "../widgets.js";
import { offeredForAll } from "./server/operations.js";
import { addressesOf, hostOf, ServerLink, Status } from "./server/status.js";

const same = () => ({
  openstack: [`openstack server list --long${may("admin") ? " --all-projects" : ""}`, "# openstack server start|stop|reboot|delete NAME..."],
  nova0: [may("admin") ? "nova0 ps --all" : "nova0 ps", "# nova0 start|stop|restart|rm NAME..."],
  python: [`for server in cloud.compute.servers(${may("admin") ? "all_projects=True" : ""}):`, "    print(server.name, server.status)"],
});

async function projectNames() {
  const projects = may("admin") ? await identity.list("/projects", "projects") : [];
  return new Map(projects.map((one) => [one.id, one.name]));
}

function List({ all }) {
  const projects = useData(["identity"], projectNames).data;
  const [search, setSearch] = useState("");
  const [ticked, setTicked] = useState(new Set());
  const rows = useMemo(() => {
    const words = search.toLowerCase().split(/\s+/).filter(Boolean);
    const known = (one) => [one.name, one.id, one.status, one.flavor?.original_name, hostOf(one), projects?.get(one.tenant_id)];
    const text = (one) => [...known(one), ...addressesOf(one), ...(one.tags ?? [])].join(" ").toLowerCase();
    return words.length ? all.filter((one) => words.every((word) => text(one).includes(word))) : all;
  }, [all, search, projects]);
  const chosen = rows.filter((one) => ticked.has(one.id)); // what the search hides is never acted on
  const tick = (id) => setTicked(new Set(ticked.has(id) ? [...ticked].filter((one) => one !== id) : [...ticked, id]));
  const isAll = chosen.length === rows.length;
  const columns = [
    may("member") && {
      class: "tick",
      title: html`<label><span class="unseen">${t("Select all")}</span><input type="checkbox" checked=${isAll}
        onChange=${() => setTicked(new Set(isAll ? [] : rows.map((one) => one.id)))} /></label>`,
      cell: (one) => html`<input type="checkbox" aria-label=${t("Select {name}", one)} checked=${ticked.has(one.id)} onChange=${() => tick(one.id)} />`,
    },
    { title: t("Name"), cell: (one) => html`<${ServerLink} server=${one} />` },
    { title: t("Status"), cell: (one) => html`<${Status} server=${one} />` },
    { title: t("Addresses"), class: "wide", cell: (one) => addressesOf(one).join(", ") },
    { title: t("Flavor"), class: "wide", cell: (one) => one.flavor?.original_name },
    may("admin") && { title: t("Host"), class: "wide", cell: hostOf },
    may("admin") && { title: t("Project"), class: "wide", cell: (one) => projects?.get(one.tenant_id) },
    { title: t("Created"), class: "wide", cell: (one) => time(one.created) },
  ];
  return html`<div class="heading">
      <input type="search" aria-label=${t("Search")} placeholder=${t("Search")} value=${search} onInput=${(event) => setSearch(event.target.value)} />
      <span class="muted">${t("{shown} of {all} shown, {chosen} selected", { shown: rows.length, all: all.length, chosen: chosen.length })}</span>
      <div class="buttons">${offeredForAll(chosen).map(([label, run, tone]) => html`<button key=${label} class=${tone} disabled=${!run} onClick=${run}>${label}</button>`)}</div>
    </div>
    <${Table} label=${t("Servers")} columns=${columns} rows=${rows} empty=${all.length ? t("Nothing matches.") : t("No servers yet.")} />`;
}

export default function Servers({ words: [id, ...words] }) {
  const state = servers.use();
  const [detail, setDetail] = useState({});
  useEffect(() => {
    if (id) import("./server/detail.js").then((data) => setDetail({ data }), (error) => setDetail({ error }));
  }, [Boolean(id)]);
  if (id) return loaded(detail, ({ Server }) => html`<${Server} key=${id} id=${id} words=${words} />`);
  const launch = may("member") && html`<a class="button primary" href="#/launch">${t("Launch a server")}</a>`;
  return html`<${Screen} title=${t("Servers")} actions=${launch} same=${same()}>
    ${loaded(state, (all) => html`<${List} all=${all} />`)}
  <//>`;
}
