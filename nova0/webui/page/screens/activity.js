// Loads the records of the activity log, and translates their actions, actors and results.
import { nova0 } from "../api.js";
import { t } from "../language.js";
import { useData } from "../live.js";
import { actionLabel } from "./server/action_labels.js";

const POLL_MS = 10_000; // Some changes, such as an alert, have no event.
const KINDS = ["servers", "volumes", "images", "networks", "operations", "backup_plans"];

export const useActivity = (query, kinds = KINDS) =>
  useData(kinds, async () => (await nova0.get("/activity", query)).activity, Object.values(query), POLL_MS);

const labels = () => ({
  "alert.begin": t("Alert began"),
  "alert.end": t("Alert ended"),
  "automatic-evacuation": t("Automatic evacuation"),
  "backup-plan": t("Backup plan"),
  "boot-test": t("Test a backup"),
  "certificate.renew": t("Renew the certificate"),
  "cloud-backup.backup": t("Back up"),
  "cloud-backup.restore": t("Restore a backup"),
  "cloud-backup.test": t("Test a backup"),
  "controller.lead": t("Become the leader"),
  drain: t("Drain"),
  expiry: t("Expiry"),
  "host.disable": t("Disable"),
  "host.enable": t("Enable"),
  "host.evict": t("Evict"),
  "host.fence": t("Fence"),
  "host.join": t("Join the cloud"),
  "host.leave": t("Leave the cloud"),
  "host.unfence": t("End the fencing"),
  "migrate-server": t("Migrate"),
  "replicate-server": t("Change the replication"),
  "server.backup": t("Back up"),
  "server.boot": t("Launch"),
  "server.cell_boot": t("Launch"),
  "server.cell_move": t("Migrate"),
  "server.cell_snapshot": t("Save as an image"),
  "server.update_disk": t("Update the root disk"),
  "task.run": t("Periodic task"),
  "update-application": t("Update"),
});

/** Returns the label of a record's action, which has the form NOUN.VERB or NOUN.PART.VERB. */
export function actionOf({ action }) {
  if (Object.hasOwn(labels(), action)) return labels()[action];
  const [noun, ...parts] = action.split(".");
  const verb = parts.pop();
  if (!verb || ["ec2", "iam"].includes(noun)) return action;
  return [verb === "create" ? t("Create") : actionLabel(verb), ...parts].join(" ");
}

/** Returns who acted, and the task or the larger operation that has caused the record. */
export function actorOf({ actor, actor_kind: kind, user_id: userId, cause }) {
  const name = actor || userId || (kind === "system" ? "nova0" : t("An administrator"));
  return cause ? `${name} (${Object.hasOwn(labels(), cause) ? labels()[cause] : cause})` : name;
}

/** Returns the text and the tone of a record's result. */
export function resultOf({ action, result }) {
  if (action === "alert.begin") return [t("Alert began"), "bad"];
  const known = { done: [t("Done"), "good"], failed: [t("Failed"), "bad"], running: [t("in progress"), "busy"], cancelled: [t("Cancelled")], forwarded: [t("Forwarded")] };
  return known[result] ?? [result];
}
