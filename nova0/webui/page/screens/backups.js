// The backup plans, which run on the controller. An administrator sees those of all projects.
import { may, nova0, session, volume } from "../api.js";
import { ask, confirmDelete, toast } from "../dialog.js";
import { byName, nameOf } from "../format.js";
import { t } from "../language.js";
import { servers, useData } from "../live.js";
import { buttonsColumn, Table, timeColumn } from "../table.js";
import { html } from "../view.js";
import { Badge, Card, loaded, Screen } from "../widgets.js";
import { BackupFiles } from "./backup_files.js";
import { CloudPlans, DeletedServers, Restores } from "./cloud_backups.js";
import { errorsOf, scheduleOf, usePlans, useUnprotected, volumeLabel } from "./plan_data.js";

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
      { name: "time", label: t("Time of day"), type: "time", optional: true, hint: t("Without a time, the first backup starts in a minute.") },
      { name: "rotation", label: t("Backups to keep"), type: "number", min: 1, max: 1000, initial: 7 },
    ],
    async run({ target, period, time, rotation }) {
      const when = time ? { time, time_zone: Intl.DateTimeFormat().resolvedOptions().timeZone } : {};
      const { backup_plan } = await nova0.post("/backup-plans", { backup_plan: { ...targets[target][0], ...when, period, rotation: Number(rotation) } });
      if (backup_plan.omits.length) toast(`${t("Not included")}: ${backup_plan.omits.join("; ")}`, true);
      const warning = warns && (await quotaWarning().catch(() => null)); // The plan exists, so the dialog must close.
      if (warning) toast(warning, true);
    },
  });
}

function runPlan(plan) {
  ask({
    title: t("Back up now"),
    text: t("The plan keeps {rotation} of the backups of each server or volume. If it already has that many, the new backup replaces the oldest.", plan),
    confirm: t("Back up now"),
    run: () => nova0.post(`/backup-plans/${plan.id}/run`),
  });
}

export function removePlan(plan) {
  confirmDelete(t("Delete this backup plan?"), t("The backups that it has made are kept."), () => nova0.delete(`/backup-plans/${plan.id}`));
}

export default function Backups({ words }) {
  return words.length ? html`<${BackupFiles} words=${words} />` : html`<${Plans} />`;
}

function Plans() {
  const [state, unprotected] = [usePlans(), useUnprotected()];
  const hasCloudPlan = useData(["backup_plans"], async () => !may("admin") && (await nova0.get("/unprotected-servers")).has_cloud_plan).data;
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
    const [tone, label] = plan.running ? ["busy", t("Running")] : plan.last_runs.length ? ["good", t("No errors")] : ["idle", t("Not run yet")];
    const omitted = [...new Set([...plan.omits, ...plan.last_runs.flatMap((run) => run.omitted)])];
    return html`<${Badge} tone=${tone}>${label}<//>${omitted.length > 0 && html` <small>${t("Not included")}: ${omitted.join("; ")}</small>`}`;
  }
  const columns = [
    { title: t("Target"), class: "main", cell: (plan) => plan.target },
    may("admin") && { title: t("Project"), cell: (plan) => plan.project },
    { title: t("Schedule"), class: "wide", cell: scheduleOf },
    { title: t("Stored in"), class: "prose wide", cell: (plan) => plan.stored_in },
    timeColumn(t("Last run"), (plan) => plan.last_runs.map((run) => run.time).sort().at(-1)),
    { title: t("Result"), class: "prose", isBelow: true, cell: resultOf },
    may("member") && buttonsColumn((one) => [[t("Back up now"), () => runPlan(one)], [t("Delete"), () => removePlan(one), "destructive"]]),
  ];
  const actions = may("member") && html`<button class="primary" disabled=${!targets.length} onClick=${() => addPlan(targets, { warns: false })}>${t("Add a backup plan")}</button>`;
  const empty = { icon: "backups", title: t("No plans for single servers or volumes yet."), text: t("A plan backs up a server or a volume every day or week, and deletes the oldest copies.") };
  return html`<${Screen} title=${t("Backup plans")} actions=${actions} same=${same()}>
    ${warning && html`<p class="problem">${warning}</p>`}
    ${unprotected && html`<p class="note">${unprotected}</p>`}
    ${hasCloudPlan && html`<p class="note">${t("An administrator's plan backs up the whole cloud. Each server lists those backups as its restore points.")}</p>`}
    <${CloudPlans} />
    ${loaded(state, (rows) => html`<${Table} label=${t("Backup plans")} columns=${columns} rows=${rows} empty=${empty} />`)}
    <${DeletedServers} /><${Restores} />
    <${Card} title=${t("Restore a backup")} icon="backups">
      <p>${t("A plan's backups are restored on the server's page, or on the Volumes screen.")}</p>
    <//>
  <//>`;
}
