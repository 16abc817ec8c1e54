import { compute, may } from "../api.js";
import { ago, gib, mib, percent, time } from "../format.js";
import { t } from "../language.js";
import { events, servers, useData } from "../live.js";
import { html } from "../view.js";
import { Badge, Card, Empty, loaded, Meter, Screen } from "../widgets.js";
import { useHosts } from "./admin/host_data.js";
import { Cells } from "./cells.js";
import { useCloudPlans, verdictOf } from "./cloud_backups.js";
import { Health } from "./health.js";
import { errorsOf, usePlans, useUnprotected } from "./plan_data.js";
import { EventText } from "./server/action_labels.js";
import { useExits } from "./server/exits.js";
import { addressesOf, ServerLink, Status, taskOf, useOtherProject } from "./server/status.js";

const MAX_LINES = 8;
const SAME = {
  openstack: ["openstack limits show --absolute", "openstack server list --status ERROR"],
  nova0: ["nova0 ps"],
  python: ["print(cloud.compute.get_limits().absolute)"],
};

/** Shows the measured use of the hosts that accept servers. */
function Capacity({ hosts }) {
  const usable = hosts.filter((one) => one.state === "up" && one.status === "enabled");
  const measured = usable.filter((one) => one.cpu_percent != null);
  const sum = (some, value) => some.reduce((total, one) => total + value(one), 0);
  const [cpus, disk, free] = [sum(measured, (one) => one.cpus), sum(usable, (one) => one.disk_gb), sum(usable, (one) => one.disk_free_gb)];
  const busy = cpus && sum(measured, (one) => one.cpu_percent * one.cpus) / cpus;
  const unknown = measured.length ? null : usable.length ? t("measuring…") : t("Unknown");
  return html`<${Meter} label=${t("CPU")} used=${busy} limit=${100} text=${unknown ?? t("{percent} of {count} CPUs", { percent: percent(busy), count: cpus })} />
    <${Meter} label=${t("Memory")} used=${sum(measured, (one) => one.memory_used_mb)} limit=${sum(measured, (one) => one.memory_mb)} show=${mib} text=${unknown} />
    <${Meter} label=${t("Disk")} used=${disk - free} limit=${disk} text=${t("{free} free of {total}", { free: gib(free), total: gib(disk) })} />
    <a href="#/hosts">${t("{usable} of {all} hosts accept servers", { usable: usable.length, all: hosts.length })}</a>`;
}

function Quota() {
  const state = useData(["servers", "quotas"], () => compute.get("/limits"));
  return html`<${Card} title=${t("This project")} icon="quotas">${loaded(state, ({ limits: { absolute: of } }) => html`
    <${Meter} label=${t("Servers")} used=${of.totalInstancesUsed} limit=${of.maxTotalInstances} />
    <${Meter} label=${t("vCPUs")} used=${of.totalCoresUsed} limit=${of.maxTotalCores} />
    <${Meter} label=${t("Memory")} used=${of.totalRAMUsed} limit=${of.maxTotalRAMSize} show=${mib} />
    <a href="#/quotas">${t("All quotas")}</a>`)}<//>`;
}

function Servers() {
  const [exitsOf, otherProject] = [useExits(), useOtherProject()];
  return html`<${Card} title=${t("Servers")} icon="servers">${loaded(servers.use(), (all) => {
    if (!all.length) return html`<${Empty} compact title=${t("No servers yet.")} text=${t("Launch one from Debian, Ubuntu or another distribution.")} />`;
    const shown = [...all.filter(taskOf), ...all.filter((one) => !taskOf(one))].slice(0, MAX_LINES);
    return html`<ul class="lines ruled">
      ${shown.map((one) => html`<li key=${one.id}><${ServerLink} server=${one} /><small>${otherProject(one) ?? addressesOf(one)[0]}</small><${Status} server=${one} exits=${exitsOf(one)} /></li>`)}
      ${all.length > MAX_LINES && html`<li><a href="#/servers">${t("and {count} more", { count: all.length - MAX_LINES })}</a></li>`}
    </ul>`;
  })}<//>`;
}

function Activity() {
  useData([], async () => Date.now(), [], 30_000); // This keeps the relative times current.
  const recent = events.use().filter(({ type }) => !/\.(start|exists)$/.test(type)).slice(0, MAX_LINES);
  return html`<${Card} title=${t("Recent activity")} icon="events">
    ${recent.length ? html`<ul class="lines ruled">
      ${recent.map((one) => html`<li key=${one.id}><${EventText} event=${one} /><small title=${time(one.at)}>${ago(one.at)}</small></li>`)}
    </ul>` : html`<${Empty} compact title=${t("Nothing yet.")} text=${t("Changes to servers and volumes appear here as they happen.")} />`}
  <//>`;
}

/** Lists the backup plans with the failed ones first, and the servers without a plan. */
function Plans() {
  const [plans, whole, unprotected] = [usePlans().data ?? [], useCloudPlans() ?? [], useUnprotected()];
  function cloudLine(plan) {
    const [tone, result] = plan.paused ? ["bad", t("Paused")] : verdictOf(plan.last_test?.status === "failed" ? plan.last_test : plan.last_backup);
    return html`<li key=${plan.id}><a href="#/backups">${t("The whole cloud")}</a><small>${plan.destination}</small><${Badge} tone=${tone}>${result}<//></li>`;
  }
  function line(plan) {
    const [error] = errorsOf(plan);
    const [tone, result] = error ? ["bad", t("Failed")] : plan.last_runs.length ? ["good", t("No errors")] : ["idle", t("Not run yet")];
    return html`<li key=${plan.id}>
      <a href="#/backups">${plan.target}</a><small>${plan.project}</small><${Badge} tone=${tone}>${result}<//>
      ${error && html`<small class="error whole">${error}</small>`}
    </li>`;
  }
  return Boolean(plans.length || whole.length || unprotected) && html`<${Card} title=${t("Backup plans")} icon="backups"><ul class="lines ruled">
    ${whole.map(cloudLine)}
    ${plans.slice(0, MAX_LINES).map(line)}
    ${plans.length > MAX_LINES && html`<li><a href="#/backups">${t("and {count} more", { count: plans.length - MAX_LINES })}</a></li>`}
  </ul>${unprotected && html`<p class="note"><a href="#/backups">${unprotected}</a></p>`}<//>`;
}

function ForAdmin() {
  const hosts = useHosts();
  return html`<${Health} hosts=${hosts.data ?? null} />
    <div class="cards pairs">
      <${Card} title=${t("Cloud load")} icon="hosts">${loaded(hosts, (data) => html`<${Capacity} hosts=${data} />`)}<//>
      <${Quota} /><${Cells} /><${Servers} /><${Plans} /><${Activity} />
    </div>`;
}

export default function Overview() {
  const launch = may("member") && html`<a class="button primary" href="#/launch">${t("Launch a server")}</a>`;
  return html`<${Screen} title=${t("Overview")} actions=${launch} same=${SAME}>
    ${may("admin") ? html`<${ForAdmin} />` : html`<${Health} hosts=${[]} /><div class="cards"><${Servers} /><${Activity} /><${Plans} /><${Quota} /><${Cells} /></div>`}
  <//>`;
}
