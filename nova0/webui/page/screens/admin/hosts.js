// The hosts with their measured load, allocations, pools and servers.
import { compute, nova0, volume } from "../../api.js";
import { ask, attempt } from "../../dialog.js";
import { gib, mib, percent } from "../../format.js";
import { Icon } from "../../icons.js";
import { t } from "../../language.js";
import { servers, useData } from "../../live.js";
import { html, useState } from "../../view.js";
import { Badge, Copyable, Empty, Facts, loaded, Menu, Meter, Screen } from "../../widgets.js";
import { Operations, startOperation, useOperations } from "../../workflows.js";
import { move } from "../server/operations.js";
import { hostOf, ServerLink, Status, taskOf } from "../server/status.js";
import { Graphs } from "../usage.js";
import { listHosts, useHosts } from "./host_data.js";
import { editRatios } from "./ratios.js";

const SAME = {
  openstack: ["openstack hypervisor list", "# openstack server migrate --live-migration --host HOST SERVER"],
  nova0: ["nova0 hosts", "# nova0 migrate SERVER", "# nova0 rebalance", "# nova0 drain HOST", "# nova0 host ratios HOST --cpu 8"],
  python: ["for host in cloud.compute.hypervisors(details=True):", "    print(host.name, host.state)"],
};
const REDUNDANCY_MS = 5000;
const MAX_STANDBY_AGE_S = 10;
const FIRST_SERVERS = 6; // A host's card shows more on request.
const MOVABLE = ["ACTIVE", "PAUSED", "SHUTOFF"];

const setService = (host, change) => compute.put(`/os-services/${host.service_id}`, change);

async function enable(host) {
  const binary = "cinder-volume";
  for (const pool of await volume.list("/os-services", "services", { host: host.name, binary })) {
    if (pool.status !== "enabled") await volume.put("/os-services/enable", { host: pool.host, binary });
  }
  await setService(host, { status: "enabled" });
}

function drain(host) {
  ask({
    title: t("Drain {name}", host),
    text: t("The host is disabled, and its servers, volumes and load balancers are migrated one at a time. The drain continues if you close this tab."),
    fields: [{
      name: "restart",
      type: "checkbox",
      label: t("Restart servers that cannot move while they run (--restart)"),
      hint: t("Containers need this. Each one is stopped, moved with its volumes, and started again."),
    }],
    confirm: t("Drain"),
    run: ({ restart }) => startOperation("drain", { host: host.name, restart: Boolean(restart) }, t("{name} is empty.", host)),
  });
}

async function addHost() {
  const { token, simulated, drivers } = (await nova0.post("/join-tokens")).join_token;
  const join = simulated ? "nova0 join --fake" : `sudo nova0 join${drivers.length ? ` --auto-drivers ${drivers.join(",")}` : ""}`;
  ask({
    title: t("Add a host"),
    text: html`<p>${t("Install nova0 on the new machine, and run this command there in bash:")}</p>
      <${Copyable} text=${`${join} --daemon - <<< ${token}`} />
      <p>${t("The command works once, within an hour. Keep it secret until then. The host appears here when it has joined.")}</p>`,
  });
}

function Load({ host }) {
  const unknown = host.cpu_percent == null ? (host.state === "up" ? t("measuring…") : t("Unknown")) : null;
  return html`<${Meter} label=${t("CPU")} used=${host.cpu_percent ?? 0} limit=${100}
      text=${unknown ?? t("{percent} of {count} CPUs", { percent: percent(host.cpu_percent), count: host.cpus })} />
    <${Meter} label=${t("Memory")} used=${host.memory_used_mb ?? 0} limit=${host.memory_mb} show=${mib} text=${unknown} />
    <${Meter} label=${t("Disk")} used=${host.disk_gb - host.disk_free_gb} limit=${host.disk_gb} text=${freeOf(host.disk_free_gb, host.disk_gb)} />`;
}

const freeOf = (free, total) => t("{free} free of {total}", { free: gib(free), total: gib(total) });

function Host({ host, guests, drains }) {
  const [shown, setShown] = useState(FIRST_SERVERS);
  const [isUp, isEnabled] = [host.state === "up", host.status === "enabled"];
  const items = [
    isUp && !drains.length && [t("Drain"), () => drain(host)],
    isEnabled && [t("Disable"), attempt(() => setService(host, { status: "disabled" }))],
    !isEnabled && [t("Enable"), attempt(() => enable(host))],
    [t("Allocation ratios"), attempt(() => editRatios(host))],
  ];
  const canMove = (one) => isUp && !taskOf(one) && MOVABLE.includes(one.status);
  const drivers = host.drivers.length > 0 && t("Drivers: {names}", { names: host.drivers.join(", ") });
  const allocated = (key, show) => `${show(host.allocated[key])} / ${show(host.allocatable[key])}`;
  return html`<section class="card ${isUp ? "" : "bad"}" aria-label=${host.name}>
    <div class="heading">
      <h2><${Icon} name="hosts" />${host.name}</h2>
      <${Badge} tone=${isUp ? "good" : "bad"}>${isUp ? t("Up") : t("Down")}<//>
      ${!isEnabled && html`<${Badge} tone="busy">${drains.length ? t("Draining") : t("Disabled")}<//>`}
      <div class="buttons"><a href="#/hosts/${encodeURIComponent(host.name)}">${t("Graphs")}</a><${Menu} label=${t("More actions")} icon="more" items=${items.filter(Boolean)} /></div>
    </div>
    <small>${[host.address, host.virt_type === "fake" ? t("simulated") : host.virt_type.toUpperCase(), drivers, host.disabled_reason].filter(Boolean).join(" · ")}</small>
    ${!isUp && html`<p class="problem">${t("Start the host, or run `nova0 up` on it. If it cannot be recovered, run `nova0 evacuate-host {name}`.", host)}</p>`}
    <${Operations} of=${drains} />
    <${Load} host=${host} />
    <h3>${t("Allocated to servers")}</h3>
    <${Facts} facts=${[[t("vCPUs"), allocated("vcpus", String)], [t("Memory"), allocated("memory_mb", mib)], [t("Disk"), allocated("disk_gb", gib)]]} />
    ${host.pools.length > 0 && html`<h3>${t("Volume pools")}</h3>
      <ul class="lines">${host.pools.map((pool) => html`<li key=${pool.name}>
        <a href="#/volumes">${t("{name} (volumes: {volumes})", pool)}</a><span class="muted">${freeOf(pool.free_gb, pool.total_gb)}</span>
      </li>`)}</ul>`}
    <h3>${t("Servers")}</h3>
    <ul class="lines">
      ${guests.slice(0, shown).map((one) => html`<li key=${one.id}>
        <${ServerLink} server=${one} /><${Status} server=${one} />
        ${canMove(one) && html`<button aria-label=${t("Migrate {name}", one)} onClick=${attempt(() => move([one]))}>${t("Migrate")}</button>`}
      </li>`)}
      ${guests.length > shown && html`<li><button onClick=${() => setShown(shown + 100)}>${t("and {count} more", { count: guests.length - shown })}</button></li>`}
      ${!guests.length && html`<li class="muted">${t("None")}</li>`}
    </ul>
  </section>`;
}

function List({ hosts }) {
  const [search, setSearch] = useState("");
  const [order, setOrder] = useState("name");
  const guests = Map.groupBy(servers.use().data ?? [], hostOf);
  const drains = useOperations("drain");
  const orders = {
    name: [t("Name"), () => 0],
    cpu: [t("CPU"), (one) => -one.cpu_percent],
    memory: [t("Memory"), (one) => -one.memory_used_mb / one.memory_mb],
    disk: [t("Free disk"), (one) => one.disk_free_gb],
  };
  const text = (one) => [one.name, one.address, ...(guests.get(one.name) ?? []).map(({ name }) => name)].join(" ").toLowerCase();
  const key = orders[order][1];
  const shown = hosts.filter((one) => text(one).includes(search.trim().toLowerCase())).sort((a, b) => key(a) - key(b));
  return html`<div class="toolbar">
      <label class="search"><${Icon} name="search" />
        <input type="search" aria-label=${t("Search {list}", { list: t("Hosts") })} placeholder=${t("Search")} value=${search} onInput=${(event) => setSearch(event.target.value)} />
      </label>
      <label class="buttons"><small>${t("Sort by")}</small>
        <select value=${order} onChange=${(event) => setOrder(event.target.value)}>${Object.entries(orders).map(([value, [label]]) => html`<option value=${value}>${label}</option>`)}</select>
      </label>
    </div>
    ${!shown.length && html`<${Empty} compact title=${t("Nothing matches.")} />`}
    <div class="cards hosts">
      ${shown.map((one) => html`<${Host} key=${one.name} host=${one} guests=${guests.get(one.name) ?? []} drains=${drains.filter(({ subject }) => subject === one.name)} />`)}
    </div>`;
}

/** Shows the controllers of a cloud with failover, or the age of the standby's copy. */
function Redundancy() {
  const { controllers = [], standby } = useData(["hosts"], () => nova0.get("/redundancy"), [], REDUNDANCY_MS).data ?? {};
  if (!controllers.length && !standby) return null;
  const roles = { leader: t("Leader"), follower: t("Follower"), api: t("API only") };
  const isCurrent = standby?.age_s != null && standby.age_s <= MAX_STANDBY_AGE_S && !standby.error && !standby.missing_files
    && !standby.obstacle;
  return html`<section class="card" aria-label=${t("Control plane")}>
    <div class="heading"><h2>${t("Control plane")}</h2></div>
    <ul class="lines">
      ${controllers.map((one) => html`<li key=${one.host}>${one.host}
        <${Badge} tone=${one.state === "up" && one.complete ? "good" : "bad"}>${one.state === "up" ? roles[one.role] : t("Down")}<//>
        ${one.state === "up" && !one.complete && t("Data files are missing.")}
      </li>`)}
      ${standby && html`<li>${t("Standby {host}", standby)}
        <${Badge} tone=${isCurrent ? "good" : "bad"}>
          ${standby.age_s == null ? t("No complete copy") : t("The copy is {seconds} s old", { seconds: Math.round(standby.age_s) })}
        <//>
      </li>`}
    </ul>
    ${standby?.error && html`<p class="problem">${standby.error}</p>`}
  </section>`;
}

function HostGraphs({ name }) {
  return loaded(useData(["hosts"], listHosts), (hosts) => {
    const host = hosts.find((one) => encodeURIComponent(one.name) === name);
    return html`<${Screen} title=${host?.name ?? t("Hosts")} same=${SAME}>
      ${host ? html`<${Graphs} path="/hosts/${name}" memory=${host.memory_mb} absence=${t("A host is sampled while it is up.")} />`
        : html`<${Empty} icon="hosts" title=${t("Nothing matches.")} />`}
    <//>`;
  });
}

export default function Hosts({ words: [name] }) {
  return name ? html`<${HostGraphs} key=${name} name=${name} />` : html`<${AllHosts} />`;
}

function AllHosts() {
  const migrations = useOperations("migrate-server");
  const actions = html`<button class="primary" onClick=${attempt(addHost)}>${t("Add a host")}</button>`;
  return html`<${Screen} title=${t("Hosts")} actions=${actions} same=${SAME}>
    <${Redundancy} />
    <${Operations} of=${migrations} />
    ${loaded(useHosts(), (hosts) => hosts.length
      ? html`<${List} hosts=${hosts} />`
      : html`<${Empty} icon="hosts" title=${t("No hosts yet.")} text=${t("A host is a machine that runs servers. Add one to get its join command.")} />`)}
  <//>`;
}
