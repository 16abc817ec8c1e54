// Who runs where, and moving them.
import { compute, volume } from "../../api.js";
import { ask, attempt, toast } from "../../dialog.js";
import { gib, mib } from "../../format.js";
import { t } from "../../language.js";
import { holding, servers, serverWhen, useData } from "../../live.js";
import { html, Shared, useState } from "../../view.js";
import { Badge, loaded, Menu, Meter, Screen } from "../../widgets.js";
import { act, move, movesLive, startMove } from "../server/operations.js";
import { hostOf, ServerLink, Status, taskOf } from "../server/status.js";
import { hypervisors } from "./hypervisors.js";

const SAME = {
  openstack: ["openstack hypervisor list", "# openstack server migrate --live-migration --host HOST SERVER"],
  nova0: ["nova0 manage service list", "# nova0 migrate SERVER", "# nova0 drain HOST"],
  python: ["for host in cloud.compute.hypervisors(details=True):", "    print(host.name, host.state)"],
};
const DRAINED = "nova0 drain"; // the reason that `nova0 undrain` knows
const FIRST = 8; // servers shown of a host until more are asked for
const MOVABLE = ["ACTIVE", "PAUSED", "SHUTOFF"];

const draining = new Shared([]); // names of hosts
const setService = (host, change) => compute.put(`/os-services/${host.service.id}`, change);
const volumesOn = (host) => volume.list("/volumes", "volumes", { all_tenants: true, host: host.name });
const atRest = (id) => serverWhen(id, (server) => !taskOf(server) || server.status === "ERROR");

/** All that it has. One that is disabled keeps its reason. */
async function setPools(host, status) {
  const binary = "cinder-volume";
  const [how, more] = status === "enabled" ? ["enable", {}] : ["disable-log-reason", { disabled_reason: DRAINED }];
  for (const pool of await volume.list("/os-services", "services", { host: host.name, binary })) {
    if (pool.status !== status) await volume.put(`/os-services/${how}`, { host: pool.host, binary, ...more });
  }
}

/** Throws why it stays. */
async function moveAway(id, hostName) {
  const server = await atRest(id);
  if (!server || hostOf(server) !== hostName) return;
  if (server.status === "SHELVED") await act(server, "shelveOffload");
  else if (MOVABLE.includes(server.status)) await startMove(server);
  else throw new Error(t("the status is {status}", server));
  const moved = await atRest(id);
  if (moved?.status === "VERIFY_RESIZE" && !movesLive(server)) await act(server, "confirmResize");
  if (moved && hostOf(moved) === hostName) throw new Error(t("the migration failed; see the server's Actions tab"));
}

/** One server after the other, until none is left that was not tried, or the host is enabled again. */
async function empty(host) {
  const tried = new Set();
  const stay = [];
  while (draining.value.includes(host.name)) {
    const there = await compute.list("/servers", "servers", { all_tenants: true, host: host.name });
    const next = there.find((one) => !tried.has(one.id));
    const count = next ? 0 : (await volumesOn(host)).length;
    if (count) stay.push(t("Volumes stored on this host: {count}. Run `nova0 drain {name}` to migrate them.", { count, name: host.name }));
    if (!next && stay.length) throw new Error([t("{name} is disabled, but was not fully drained:", host), ...stay].join("\n"));
    if (!next) return toast(t("{name} is empty.", host));
    tried.add(next.id);
    await moveAway(next.id, host.name).catch((error) => stay.push(`${next.name}: ${error.message}`));
  }
}

const endDrain = (host) => draining.set(draining.value.filter((name) => name !== host.name));

function drain(host) {
  ask({
    title: t("Drain {name}", host),
    text: t("The host is disabled, and its servers are migrated one at a time. Keep this tab open. If you close it, drain the host again to continue."),
    confirm: t("Drain"),
    async run() {
      if (host.status === "enabled") await setService(host, { status: "disabled", disabled_reason: DRAINED });
      await setPools(host, "disabled");
      draining.set([...draining.value, host.name]);
      attempt(() => holding(() => empty(host)).finally(() => endDrain(host)))();
    },
  });
}

function Host({ host, guests }) {
  const [shown, setShown] = useState(FIRST);
  const [isUp, isEnabled, isDraining] = [host.state === "up", host.status === "enabled", draining.use().includes(host.name)];
  const items = [
    isUp && !isDraining && [t("Drain"), () => drain(host)],
    isEnabled && [t("Disable"), attempt(() => setService(host, { status: "disabled" }))],
    !isEnabled && [t("Enable"), attempt(() => (endDrain(host), setPools(host, "enabled").then(() => setService(host, { status: "enabled" }))))],
  ];
  const canMove = (one) => isUp && !taskOf(one) && MOVABLE.includes(one.status);
  return html`<section class="card ${isUp ? "" : "bad"}" aria-label=${host.name}>
    <div class="heading">
      <h2>${host.name}</h2>
      <${Badge} tone=${isUp ? "good" : "bad"}>${isUp ? t("up") : t("down")}<//>
      ${!isEnabled && html`<${Badge} tone="busy">${isDraining ? t("draining") : t("disabled")}<//>`}
      <div class="buttons"><${Menu} label=${t("More")} items=${items.filter(Boolean)} /></div>
    </div>
    <small>${[host.host_ip, host.hypervisor_type, host.service.disabled_reason].filter(Boolean).join(" · ")}</small>
    ${!isUp && html`<p class="problem">${t("Start the host, or run `nova0 up` on it. If it cannot be recovered, run `nova0 evacuate-host {name}`.", host)}</p>`}
    <${Meter} label=${t("vCPUs")} used=${host.vcpus_used} limit=${host.vcpus} />
    <${Meter} label=${t("Memory")} used=${host.memory_mb_used} limit=${host.memory_mb} show=${mib} />
    <${Meter} label=${t("Disk")} used=${host.local_gb_used} limit=${host.local_gb} show=${gib} />
    <ul class="lines">
      ${guests.slice(0, shown).map((one) => html`<li key=${one.id}>
        <${ServerLink} server=${one} /><${Status} server=${one} />
        ${canMove(one) && html`<button aria-label=${t("Migrate {name}", one)} onClick=${attempt(() => move([one]))}>${t("Migrate")}</button>`}
      </li>`)}
      ${guests.length > shown && html`<li><button onClick=${() => setShown(shown + 100)}>${t("and {count} more", { count: guests.length - shown })}</button></li>`}
    </ul>
  </section>`;
}

export default function Hosts() {
  const state = useData(["hosts", "servers"], hypervisors);
  const guests = Map.groupBy(servers.use().data ?? [], hostOf);
  return html`<${Screen} title=${t("Hosts")} same=${SAME}>
    ${loaded(state, (hosts) => hosts.length
      ? html`<div class="cards tiles">${hosts.map((one) => html`<${Host} key=${one.id} host=${one} guests=${guests.get(one.name) ?? []} />`)}</div>`
      : html`<p class="empty">${t("No hosts yet. Run `nova0 token` to get the command that adds one.")}</p>`)}
  <//>`;
}
