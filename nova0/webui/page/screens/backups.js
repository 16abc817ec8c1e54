// The backup plans, which run on the controller. An administrator sees those of all projects.
import { may, nova0, session, volume } from "../api.js";
import { ask, confirmDelete, toast } from "../dialog.js";
import { byName, nameOf } from "../format.js";
import { t } from "../language.js";
import { servers, useData } from "../live.js";
import { buttonsColumn, Table, timeColumn } from "../table.js";
import { html } from "../view.js";
import { Badge, Card, Copyable, loaded, Screen } from "../widgets.js";
import { errorsOf, scheduleOf, usePlans, volumeLabel } from "./plan_data.js";

const same = () => ({
  nova0: [may("admin") ? "nova0 backup-plan list --all" : "nova0 backup-plan", "# nova0 backup-plan add SERVER --keep 7"],
  python: ['print(cloud.session.get(cloud.compute.get_endpoint().split("/v2")[0] + "/nova0/v1/backup-plans").json())'],
});

const quotaWarning = async () => (await nova0.get("/backup-plan-quotas")).warning;

/** Asks for a new plan. `targets` holds [attributes of the plan, label] for each thing that can be backed up. With `warns`, a toast reports plans that exceed a quota. */
export function addPlan(targets, { warns = true } = {}) {
  ask({
    title: t("Add a backup plan"),
    fields: [
      { name: "target", label: t("Target"), options: targets.map(([, label], at) => [at, label]) },
      { name: "period", label: t("Schedule"), options: [["daily", t("Daily")], ["weekly", t("Weekly")]] },
      { name: "rotation", label: t("Backups to keep"), type: "number", min: 1, max: 1000, initial: 7 },
    ],
    async run({ target, period, rotation }) {
      await nova0.post("/backup-plans", { backup_plan: { ...targets[target][0], period, rotation: Number(rotation) } });
      const warning = warns && (await quotaWarning().catch(() => null)); // The plan exists, so the dialog must close.
      if (warning) toast(warning, true);
    },
  });
}

export function removePlan(plan) {
  confirmDelete(t("Delete this backup plan?"), t("The backups that it has made are kept."), () => nova0.delete(`/backup-plans/${plan.id}`));
}

export default function Backups() {
  const state = usePlans();
  const warning = useData(["backup_plans", "quotas"], quotaWarning).data;
  const volumes = useData(["volumes"], () => volume.list("/volumes", "volumes")).data ?? [];
  const own = (servers.use().data ?? []).filter((one) => one.tenant_id === session.value?.project.id);
  const targets = [
    ...byName(own).map((one) => [{ server_id: one.id }, one.name]),
    ...[...new Set(own.flatMap((one) => one.tags ?? []))].map((tag) => [{ tag }, t("Servers with the tag {tag}", { tag })]),
    ...byName(volumes).flatMap((one) => ["snapshot", "backup"].map((makes) => [{ volume_id: one.id, makes }, volumeLabel(makes, nameOf(one))])),
  ];
  function resultOf(plan) {
    if (errorsOf(plan).length) return html`<span class="error">${errorsOf(plan).join(" ")}</span>`;
    return html`<${Badge} tone=${plan.last_runs.length ? "good" : "idle"}>${plan.last_runs.length ? t("No errors") : t("Not run yet")}<//>`;
  }
  const columns = [
    { title: t("Target"), class: "main", cell: (plan) => plan.target },
    may("admin") && { title: t("Project"), cell: (plan) => plan.project },
    { title: t("Schedule"), class: "wide", cell: scheduleOf },
    timeColumn(t("Last run"), (plan) => plan.last_runs.map((run) => run.time).sort().at(-1)),
    { title: t("Result"), class: "prose", isBelow: true, cell: resultOf },
    may("member") && buttonsColumn((one) => [[t("Delete"), () => removePlan(one), "destructive"]]),
  ];
  const actions = may("member") && html`<button class="primary" disabled=${!targets.length} onClick=${() => addPlan(targets, { warns: false })}>${t("Add a backup plan")}</button>`;
  const empty = { icon: "backups", title: t("No backup plans yet."), text: t("A plan backs up a server or a volume every day or week, and deletes the oldest copies.") };
  return html`<${Screen} title=${t("Backup plans")} actions=${actions} same=${same()}>
    ${warning && html`<p class="problem">${warning}</p>`}
    ${loaded(state, (rows) => html`<${Table} label=${t("Backup plans")} columns=${columns} rows=${rows} empty=${empty} />`)}
    <${Card} title=${t("Restore a backup")} icon="backups">
      <p>${t("A plan's backups are restored on the server's page, or on the Volumes screen.")}</p>
      <p>${t("Backup directories are available only on the command line. An administrator writes one, and returns a server and its volumes to it in place, with these commands:")}</p>
      <${Copyable} text="sudo nova0 backup --all DIRECTORY" />
      <${Copyable} text="sudo nova0 restore DIRECTORY --server NAME --replace" />
    <//>
  <//>`;
}
