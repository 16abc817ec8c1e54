// Who runs where, and moving them.
import { compute, volume } from "../../api.js";
import { ask, attempt } from "../../dialog.js";
import { gib, mib } from "../../format.js";
import { t } from "../../language.js";
import { servers, useData } from "../../live.js";
import { html, useState } from "../../view.js";
import { Badge, loaded, Menu, Meter, Screen } from "../../widgets.js";
import { Operations, startOperation, useOperations } from "../../workflows.js";
import { move } from "../server/operations.js";
import { hostOf, ServerLink, Status, taskOf } from "../server/status.js";
import { hypervisors } from "./hypervisors.js";

const SAME = {
  openstack: ["openstack hypervisor list", "# openstack server migrate --live-migration --host HOST SERVER"],
  nova0: ["nova0 manage service list", "# nova0 migrate SERVER", "# nova0 drain HOST"],
  python: ["for host in cloud.compute.hypervisors(details=True):", "    print(host.name, host.state)"],
};
const FIRST = 8; // servers shown of a host until more are asked for
const MOVABLE = ["ACTIVE", "PAUSED", "SHUTOFF"];

const setService = (host, change) => compute.put(`/os-services/${host.service.id}`, change);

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
    text: t("The host is disabled, and its servers and volumes are migrated one at a time. The drain continues if you close this tab."),
    confirm: t("Drain"),
    run: () => startOperation("drain", { host: host.name }, t("{name} is empty.", host)),
  });
}

function Host({ host, guests, isDraining }) {
  const [shown, setShown] = useState(FIRST);
  const [isUp, isEnabled] = [host.state === "up", host.status === "enabled"];
  const items = [
    isUp && !isDraining && [t("Drain"), () => drain(host)],
    isEnabled && [t("Disable"), attempt(() => setService(host, { status: "disabled" }))],
    !isEnabled && [t("Enable"), attempt(() => enable(host))],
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
  const drains = useOperations("drain");
  return html`<${Screen} title=${t("Hosts")} same=${SAME}>
    <${Operations} of=${drains} />
    ${loaded(state, (hosts) => hosts.length
      ? html`<div class="cards tiles">${hosts.map((one) => html`<${Host} key=${one.id} host=${one} guests=${guests.get(one.name) ?? []} isDraining=${drains.some(({ subject }) => subject === one.name)} />`)}</div>`
      : html`<p class="empty">${t("No hosts yet. Run `nova0 token` to get the command that adds one.")}</p>`)}
  <//>`;
}
