import { may } from "../api.js";
import { ago, gib, mib, percent } from "../format.js";
import { t } from "../language.js";
import { servers } from "../live.js";
import { menuColumn, Table, timeColumn } from "../table.js";
import { html, useEffect, useState } from "../view.js";
import { loaded, Screen } from "../widgets.js";
import { Operations, useOperations } from "../workflows.js";
import { cellOf, useCells } from "./cells.js";
import { isReplicated, serverKind, useDrivers } from "./server/drivers.js";
import { useExits } from "./server/exits.js";
import { offeredFor, offeredForAll } from "./server/operations.js";
import { addressesOf, hostOf, labelOf, ServerLink, Status, useProjectNames } from "./server/status.js";
import { UPDATE, useUpdateCheck } from "./server/updates.js";
import { spaceColumn, usageColumn, useUsage } from "./usage.js";

const same = () => ({
  openstack: [`openstack server list --long${may("admin") ? " --all-projects" : ""}`, "# openstack server start|stop|reboot|delete NAME..."],
  nova0: [may("admin") ? "nova0 ps --all" : "nova0 ps", "# nova0 start|stop|restart|rm NAME..."],
  python: [`for server in cloud.compute.servers(${may("admin") ? "all_projects=True" : ""}):`, "    print(server.name, server.status)"],
});

function List({ all, updateColumn }) {
  const projects = useProjectNames();
  const cells = useCells();
  const exitsOf = useExits();
  const usage = useUsage("servers");
  useDrivers();
  const [ticked, setTicked] = useState(new Set());
  const tick = (id) => setTicked(new Set(ticked.has(id) ? [...ticked].filter((one) => one !== id) : [...ticked, id]));
  const chosenOf = (rows) => rows.filter((one) => ticked.has(one.id)); // An action never affects a row that the search hides.
  function selectAll(rows) {
    const isAll = chosenOf(rows).length === rows.length;
    return html`<label><span class="unseen">${t("Select all")}</span><input type="checkbox" checked=${isAll}
      onChange=${() => setTicked(new Set(isAll ? [] : rows.map((one) => one.id)))} /></label>`;
  }
  function toolbar(rows) {
    const chosen = chosenOf(rows);
    return chosen.length > 0 && html`<div class="buttons"><small>${t("{count} selected", { count: chosen.length })}</small>
      ${offeredForAll(chosen).map(([label, run, tone]) => html`<button key=${label} class=${tone} disabled=${!run} onClick=${run}>${label}</button>`)}
    </div>`;
  }
  const size = (show) => ({ flavor }) => flavor?.vcpus && show(flavor);
  const columns = [
    may("member") && {
      class: "tick",
      title: selectAll,
      cell: (one) => html`<input type="checkbox" aria-label=${t("Select {name}", one)} checked=${ticked.has(one.id)} onChange=${() => tick(one.id)} />`,
    },
    { title: t("Name"), class: "main", text: (one) => one.name, cell: (one) => html`<${ServerLink} server=${one} /><small class="narrow">${addressesOf(one)[0]}</small>` },
    { title: t("Status"), text: (one) => labelOf(one, exitsOf(one)), cell: (one) => html`<${Status} server=${one} exits=${exitsOf(one)} />` },
    updateColumn,
    { title: t("Kind"), class: "wide", cell: serverKind },
    all.some(isReplicated) && { title: t("Replicated"), class: "wide", cell: (one) => (isReplicated(one) ? t("Yes") : t("No")) },
    { title: t("Addresses"), class: "wide", cell: (one) => addressesOf(one).join(", ") },
    usageColumn(t("CPU"), usage, "cpu_percent", percent, size(({ vcpus }) => `${vcpus} vCPU`)),
    usageColumn(t("Memory"), usage, "memory_mib", mib, size(({ ram }) => mib(ram))),
    spaceColumn(t("Disk"), usage, size(({ disk }) => gib(disk))),
    cells.length > 0 && { title: t("Cell"), class: "wide", cell: (one) => cellOf(one, cells)?.name },
    may("admin") && { title: t("Host"), class: "wide", cell: hostOf },
    may("admin") && { title: t("Project"), class: "wide", cell: (one) => projects?.get(one.tenant_id) },
    { ...timeColumn(t("Created"), (one) => one.created, "wider"), cell: (one) => ago(one.created) },
    may("member") && menuColumn((one) => Object.values(offeredFor(one)).flat().sort((a, b) => Boolean(a[2]) - Boolean(b[2]))),
  ];
  const action = may("member") && html`<a class="button" href="#/launch">${t("Launch your first server")}</a>`;
  const empty = { icon: "servers", title: t("No servers yet."), text: t("Launch one from Debian, Ubuntu or another distribution."), action };
  const keywords = (one) => [one.id, one.status, one.flavor?.original_name, ...(one.tags ?? [])];
  return html`<${Table} label=${t("Servers")} columns=${columns} rows=${all} toolbar=${toolbar} keywords=${keywords} empty=${empty} />`;
}

const RunningOperations = () => html`<${Operations} of=${useOperations("copy-server", "migrate-server", "replicate-server", UPDATE)} />`;

export default function Servers({ words: [id, ...words] }) {
  const state = servers.use();
  const [detail, setDetail] = useState({});
  const updates = useUpdateCheck(state.data ?? []);
  useEffect(() => {
    if (id) import("./server/detail.js").then((data) => setDetail({ data }), (error) => setDetail({ error }));
  }, [Boolean(id)]);
  if (id) return loaded(detail, ({ Server }) => html`<${Server} key=${id} id=${id} words=${words} />`);
  const launch = may("member") && html`<a class="button primary" href="#/launch">${t("Launch a server")}</a>`;
  return html`<${Screen} title=${t("Servers")} actions=${html`${updates.button}${launch}`} same=${same()}>
    <${RunningOperations} />
    ${loaded(state, (all) => html`<${List} all=${all} updateColumn=${updates.column} />`)}
  <//>`;
}
