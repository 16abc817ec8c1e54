import { compute, may, nova0 } from "../api.js";
import { gib, mib, time } from "../format.js";
import { t } from "../language.js";
import { events, servers, useData } from "../live.js";
import { html } from "../view.js";
import { Card, loaded, Meter, Screen } from "../widgets.js";
import { hypervisors } from "./admin/hypervisors.js";
import { eventLabel } from "./server/action_labels.js";
import { neverStarted, ServerLink, Status, taskOf } from "./server/status.js";

const MOST = 8; // lines of a card
const SAME = {
  openstack: ["openstack limits show --absolute", "openstack server list --status ERROR"],
  nova0: ["nova0 ps"],
  python: ["print(cloud.compute.get_limits().absolute)"],
};

function Lines({ items, empty }) {
  if (!items.length) return html`<p class="muted">${empty}</p>`;
  return html`<ul class="lines">
    ${items.slice(0, MOST)}${items.length > MOST && html`<li class="muted">${t("and {count} more", { count: items.length - MOST })}</li>`}
  </ul>`;
}

function Capacity({ hosts }) {
  const up = hosts.filter((one) => one.state === "up");
  const sum = (key) => up.reduce((all, one) => all + one[key], 0);
  return html`<${Meter} label=${t("vCPUs")} used=${sum("vcpus_used")} limit=${sum("vcpus")} />
    <${Meter} label=${t("Memory")} used=${sum("memory_mb_used")} limit=${sum("memory_mb")} show=${mib} />
    <${Meter} label=${t("Disk")} used=${sum("local_gb_used")} limit=${sum("local_gb")} show=${gib} />
    <a href="#/hosts">${t("Hosts that are up: {up} of {all}", { up: up.length, all: hosts.length })}</a>`;
}

function Quota({ absolute: of }) {
  return html`<${Meter} label=${t("Servers")} used=${of.totalInstancesUsed} limit=${of.maxTotalInstances} />
    <${Meter} label=${t("vCPUs")} used=${of.totalCoresUsed} limit=${of.maxTotalCores} />
    <${Meter} label=${t("Memory")} used=${of.totalRAMUsed} limit=${of.maxTotalRAMSize} show=${mib} />
    <a href="#/quotas">${t("All quotas")}</a>`;
}

function remedyOf(server) {
  if (server.status === "UNKNOWN") return server.fault?.details;
  return neverStarted(server) ? t("The server never started. Delete it and launch a new one.") : t("Hard restart, rebuild or delete the server.");
}

function wrong(all, hosts, troubles, platforms) {
  const line = (who, what, remedy) => html`<li><p class="problem">${who}: ${what}<br /><small>${remedy}</small></p></li>`;
  const link = (server) => html`<${ServerLink} server=${server} />`;
  const host = (name) => html`<a href="#/hosts">${name}</a>`;
  return [
    ...hosts.filter((one) => one.state !== "up").map((one) =>
      line(host(one.name), t("down"), t("Start the host, or run `nova0 up` on it. If it cannot be recovered, run `nova0 evacuate-host {name}`.", one))),
    ...troubles.map((one) => {
      const server = all.find(({ id }) => id === one.server);
      return line(server ? link(server) : host(one.host), one.what, one.remedy);
    }),
    ...all.filter((one) => ["ERROR", "UNKNOWN"].includes(one.status)).map((one) =>
      line(link(one), one.fault?.message ?? one.status, remedyOf(one))),
    ...platforms.filter((one) => one.emulated).map((one) =>
      line(one.hosts ? host(one.hosts.join(", ")) : one.architecture, t("Guests run without KVM and are slow."), one.reason)),
  ];
}

export default function Overview() {
  const state = servers.use();
  const limits = useData(["servers", "quotas"], () => compute.get("/limits"));
  const hosts = useData(["hosts", "servers"], async () => (may("admin") ? hypervisors() : []));
  const troubles = useData(["hosts", "servers"], () => nova0.get("/troubles")).data?.troubles ?? [];
  const platforms = useData(["hosts"], () => nova0.get("/platforms")).data?.platforms ?? [];
  const lately = events.use().filter((one) => one.serverId && !one.type.endsWith(".start")).slice(0, MOST);
  const launch = may("member") && html`<a class="button primary" href="#/launch">${t("Launch a server")}</a>`;
  const line = (one) => html`<li key=${one.id}><${ServerLink} server=${one} /><${Status} server=${one} /></li>`;
  return html`<${Screen} title=${t("Overview")} actions=${launch} same=${SAME}>
    <div class="cards">
      ${may("admin") && html`<${Card} title=${t("Cloud capacity")}>${loaded(hosts, (data) => html`<${Capacity} hosts=${data} />`)}<//>`}
      <${Card} title=${t("This project")}>${loaded(limits, (data) => html`<${Quota} ...${data.limits} />`)}<//>
      <${Card} title=${t("Health issues")}>
        ${loaded(state, (all) => html`<${Lines} items=${wrong(all, hosts.data ?? [], troubles, platforms)} empty=${t("No issues.")} />`)}
      <//>
    </div>
    <div class="cards">
      <${Card} title=${t("Current servers")}>
        ${state.data && html`<${Lines} empty=${t("No servers yet.")}
          items=${[...state.data.filter(taskOf), ...state.data.filter((one) => !taskOf(one))].map(line)} />`}
      <//>
      <${Card} title=${t("Recent activity")}>
        <${Lines} empty=${t("Nothing yet.")} items=${lately.map((one) => html`<li key=${one.id}>
          <a href="#/servers/${one.serverId}/history/${one.requestId}">${one.name}</a>
          <span>${eventLabel(one)}</span><small>${time(one.at)}</small>
        </li>`)} />
      <//>
    </div>
  <//>`;
}
