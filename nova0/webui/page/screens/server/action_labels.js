// Translated labels for server actions. The API names some actions differently in the history and in notifications.
import { nova0 } from "../../api.js";
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { html } from "../../view.js";

const labels = () => [
  [t("Launch"), "create"],
  [t("Start"), "start", "power_on"],
  [t("Stop"), "stop", "power_off", "shutdown"],
  [t("Restart"), "reboot"],
  [t("Delete"), "delete", "soft_delete"],
  [t("Restore"), "restore"],
  [t("Pause"), "pause"],
  [t("Unpause"), "unpause"],
  [t("Suspend"), "suspend"],
  [t("Resume"), "resume"],
  [t("Shelve"), "shelve"],
  [t("Offload from host"), "shelveOffload", "shelve_offload"],
  [t("Unshelve"), "unshelve"],
  [t("Rescue"), "rescue"],
  [t("Unrescue"), "unrescue"],
  [t("Shell"), "exec"],
  [t("Lock"), "lock"],
  [t("Unlock"), "unlock"],
  [t("Rebuild"), "rebuild"],
  [t("Resize"), "resize"],
  [t("Confirm resize"), "confirmResize", "resize_confirm", "confirm_resize"],
  [t("Revert resize"), "revertResize", "resize_revert", "revert_resize"],
  [t("Migrate"), "migrate"],
  [t("Live migration"), "live-migration", "live_migration", "live_migrate"],
  [t("Evacuate"), "evacuate"],
  [t("Recover"), "recover"],
  [t("Save as an image"), "createImage", "snapshot"],
  [t("Take a snapshot"), "createSnapshot", "create_snapshot"],
  [t("Delete a snapshot"), "deleteSnapshot", "delete_snapshot"],
  [t("Restore a snapshot"), "restoreSnapshot", "restore_snapshot"],
  [t("Restore a backup"), "restoreBackup", "restore_backup", "restore_plan_backup"],
  [t("Change shares"), "changeShares", "change_shares"],
  [t("Change the settings"), "changeSettings", "change_settings"],
  [t("Back up"), "createBackup", "save_volumes"],
  [t("Set a password"), "changePassword", "change_password"],
  [t("Change CD"), "change_cdrom"],
  [t("Attach interface"), "attach_interface", "interface_attach"],
  [t("Detach interface"), "detach_interface", "interface_detach"],
  [t("Attach volume"), "attach_volume", "volume_attach"],
  [t("Detach volume"), "detach_volume", "volume_detach"],
  [t("Extend volume"), "extend_volume", "volume_extend", "extend_root_disk"],
  [t("Swap volume"), "swap_volume", "volume_swap"],
  [t("Trigger crash dump"), "trigger_crash_dump"],
  [t("Attach"), "attach"],
  [t("Detach"), "detach"],
  [t("Update"), "update"],
  [t("Usage report"), "exists"],
];

/** Returns the label of an action, or its API name if it has no label. */
export const actionLabel = (name) => labels().find(([, ...names]) => names.includes(name))?.[0] ?? name;

const serverSentences = (values) => ({
  create: t("{name} was created", values),
  delete: t("{name} was deleted", values),
  power_on: t("{name} was started", values),
  power_off: t("{name} was stopped", values),
  reboot: t("{name} was restarted", values),
  rebuild: t("{name} was rebuilt", values),
  update: t("{name} was updated", values),
  resize: t("{name} was resized or moved", values),
  live_migration: t("{name} was moved to another host", values),
  evacuate: t("{name} was recovered on another host", values),
  snapshot: t("{name} was saved as an image", values),
  volume_attach: t("A volume was attached to {name}", values),
  volume_detach: t("A volume was detached from {name}", values),
});

/** Returns a sentence for a notification, whose type is KIND.ACTION or KIND.ACTION.PHASE. */
export function describeEvent({ type, failed, name: given }) {
  const [kind, action, phase] = type.split(".");
  const kinds = { volume: t("Volume"), snapshot: t("Snapshot"), backup: t("Backup") };
  const label = kind in kinds && action === "create" ? t("Create") : actionLabel(action);
  const values = { name: [kinds[kind], given].filter(Boolean).join(" "), action: label };
  if (failed) return t("{name}: {action} failed", values);
  if (phase === "start") return t("{name}: {action} started", values);
  const hasSentence = kind === "instance" || ["create", "delete"].includes(action);
  return (hasSentence && serverSentences(values)[action]) || t("{name}: {action} finished", values);
}

/** Returns whether a notification of a rebuild belongs to the update of a container, which only the activity log says. */
async function isUpdate({ type, serverId, requestId }) {
  if (!type.startsWith("instance.rebuild.")) return false;
  const { activity } = await nova0.get("/activity", { subject_id: serverId, request_id: requestId });
  return activity.some((one) => one.action === "server.update_disk");
}

export function EventText({ event }) {
  const type = useData([], () => isUpdate(event), [event.id]).data ? event.type.replace("rebuild", "update") : event.type;
  const [text, style] = [describeEvent({ ...event, type }), event.failed ? "error" : null];
  return event.serverId ? html`<a class=${style} href="#/servers/${event.serverId}/history/${event.requestId}">${text}</a>` : html`<span class=${style}>${text}</span>`;
}
