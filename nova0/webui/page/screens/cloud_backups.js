// The plans that back up the whole cloud, and the restores from them. Only an administrator sees these.
import { may, nova0 } from "../api.js";
import { ask, attempt, toast } from "../dialog.js";
import { ago, bytes, time } from "../format.js";
import { t } from "../language.js";
import { useData } from "../live.js";
import { buttonsColumn, Table, timeColumn } from "../table.js";
import { html } from "../view.js";
import { Badge, Card, Copyable, Facts } from "../widgets.js";
import { filesAction } from "./backup_files.js";

const MAX_LINES = 5;

const adminList = (path, key) => useData(["backup_plans", "servers"], async () => (may("admin") ? nova0.list(path, key) : [])).data;
export const useCloudPlans = () => adminList("/cloud-backup-plans", "cloud_backup_plans");

/** Returns the tone and the label of a job's state. */
export function verdictOf(job) {
  if (!job) return ["idle", t("Not run yet")];
  if (job.kind === "test" && job.status === "done" && job.notes.length) return ["idle", t("Not fully tested")];
  return { queued: ["busy", t("Waiting")], running: ["busy", t("Running")], done: ["good", t("No errors")], failed: ["bad", t("Failed")] }[job.status];
}

function Job({ of }) {
  const [tone, label] = verdictOf(of);
  const lines = (all, kind) => all.slice(0, MAX_LINES).map((line) => html`<br /><small class=${kind}>${line}</small>`);
  return html`<${Badge} tone=${tone}>${label}<//>${of && html` <small title=${time(of.started_at)}>${ago(of.started_at)}</small>
    ${lines([of.stage, of.summary].filter(Boolean))}${lines(of.errors, "error")}${lines(of.notes)}`}`;
}

function Plan({ plan }) {
  const start = (kind) => attempt(() => nova0.post(`/cloud-backup-plans/${plan.id}/run`, { backup_job: { kind, within_budget: kind === "test" } }));
  const job = (kind) => html`<${Job} of=${plan.jobs.find((one) => one.kind === kind) ?? plan[`last_${kind}`]} />`;
  const actions = html`<button disabled=${plan.paused} onClick=${start("backup")}>${t("Back up now")}</button>
    <button disabled=${plan.paused || !plan.last_backup} onClick=${start("test")}>${t("Test now")}</button>`;
  return html`<${Card} title=${t("The whole cloud")} icon="backups" actions=${actions}>
    ${plan.paused && html`<p class="problem">${t("The plan is paused, because the database was restored.")} <code>sudo nova0 store accept</code></p>`}
    ${plan.warnings.map((one) => html`<p class="note">${one}</p>`)}
    <${Facts} facts=${[
      [t("Stored in"), `${plan.destination} (${plan.encrypted ? t("encrypted") : t("not encrypted")})`],
      [t("Next backup"), plan.next_run_at && time(plan.next_run_at)],
      [t("Backups to keep"), t("The newest {keep_last}, {keep_daily} daily, {keep_weekly} weekly and {keep_monthly} monthly", plan)],
      [t("Also kept"), t("All backups of the last {keep_all_hours} hours, and the last scheduled one", plan)],
      [t("Backups from before the plan"), plan.existing_backups?.length !== 0 && t("Kept until you delete them")],
      [t("Disks"), plan.disks.length > 1 && plan.disks.map((one) => `${one.id} (${one.last_backup_at ? ago(one.last_backup_at) : t("Not run yet")})`).join(", ")],
      [t("Downloads in 30 days"), plan.monthly_download && [t("At most {ratio} times the repository's size", plan.monthly_download), plan.monthly_download.bytes && bytes(plan.monthly_download.bytes)].filter(Boolean).join(": ")],
      [t("Not included"), plan.omits.join("; ")],
      [t("Last backup"), job("backup")],
      [t("Last test"), job("test")],
    ]} />
  <//>`;
}

export function CloudPlans() {
  const plans = useCloudPlans();
  if (!plans || !may("admin")) return null;
  return plans.length ? plans.map((plan) => html`<${Plan} key=${plan.id} plan=${plan} />`) : html`<${Card} title=${t("The whole cloud")} icon="backups">
    <p>${t("No plan copies this cloud to another place. Such a backup contains every key, so root adds the plan on the controller:")}</p>
    <${Copyable} text="sudo nova0 backup-plan add --all --to DESTINATION --encrypt" />
  <//>`;
}

/** Asks for the details of a restore from a backup of the whole cloud, and starts it. */
export function restoreFrom(point, mode) {
  const values = { name: point.server_name, time: time(point.created_at) };
  const name = { name: "name", label: t("Name"), initial: `${point.server_name}-restored` };
  const question = {
    replace: { title: t("Restore this backup?"), danger: true, text: t("{name} and its volumes return to the backup of {time}. All later data on these disks is lost.", values) },
    copy: { title: t("Restore as a copy"), fields: [name], text: t("The copy gets new addresses and new volumes, and stays stopped. The original is not changed.") },
    disk: {
      title: t("Restore a disk as a volume"),
      fields: [{ name: "device", label: t("Disk"), options: point.devices.map((one) => [one, one]) }, name],
      text: t("Attach the new volume to a server to copy single files from it."),
    },
  }[mode];
  async function run({ name, device }) {
    await nova0.post(`/restore-points/${point.id}/restore`, { restore: { mode, name, device } });
    toast(t("The restore has started."));
  }
  ask({ ...question, confirm: t("Restore"), run });
}

/** Lists the recent restores of one server, or of all. */
export function Restores({ serverId }) {
  const jobs = (adminList("/backup-jobs", "backup_jobs") ?? []).filter((one) => !serverId || one.restore.server_id === serverId);
  return jobs.length > 0 && html`<${Card} title=${t("Recent restores")} icon="backups">
    ${jobs.slice(0, MAX_LINES).map((one) => html`<p key=${one.id}><${Job} of=${one} /></p>`)}
  <//>`;
}

export function DeletedServers() {
  const points = adminList("/restore-points", "restore_points") ?? [];
  const columns = [
    { title: t("Name"), class: "main", cell: (one) => one.server_name },
    { title: t("Stored in"), class: "wide", cell: (one) => one.destination },
    timeColumn(t("Last backup"), (one) => one.created_at),
    buttonsColumn((one) => [[t("Restore"), () => restoreFrom(one, "replace")], [t("Restore a disk as a volume"), () => restoreFrom(one, "disk")], filesAction(t("Files"), "server", one.server_id, one.id)]),
  ];
  return points.length > 0 && html`<${Card} title=${t("Deleted servers")} icon="servers">
    <${Table} brief label=${t("Deleted servers")} columns=${columns} rows=${points} />
  <//>`;
}
