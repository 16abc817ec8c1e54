// Translated labels for server actions. The API names some actions differently in the history and in notifications.
import { t } from "../../language.js";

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
  [t("Lock"), "lock"],
  [t("Unlock"), "unlock"],
  [t("Rebuild"), "rebuild"],
  [t("Resize"), "resize"],
  [t("Confirm resize"), "confirmResize", "resize_confirm"],
  [t("Revert resize"), "revertResize", "resize_revert"],
  [t("Migrate"), "migrate"],
  [t("Live migration"), "live-migration", "live_migration"],
  [t("Evacuate"), "evacuate"],
  [t("Recover"), "recover"],
  [t("Take a snapshot"), "createImage", "snapshot"],
  [t("Back up"), "createBackup"],
  [t("Set a password"), "changePassword", "change_password"],
  [t("Change CD"), "change_cdrom"],
  [t("Attach interface"), "attach_interface", "interface_attach"],
  [t("Detach interface"), "detach_interface", "interface_detach"],
  [t("Attach volume"), "attach_volume", "volume_attach"],
  [t("Detach volume"), "detach_volume", "volume_detach"],
  [t("Extend volume"), "extend_volume", "volume_extend"],
  [t("Swap volume"), "swap_volume", "volume_swap"],
  [t("Trigger crash dump"), "trigger_crash_dump"],
  [t("Update"), "update"],
  [t("Usage report"), "exists"],
];

/** Returns the label of an action, or its API name if it has no label. */
export const actionLabel = (name) => labels().find(([, ...names]) => names.includes(name))?.[0] ?? name;

/** Returns the label of a notification whose type is instance.ACTION or instance.ACTION.PHASE. */
export function eventLabel({ type, failed }) {
  const label = actionLabel(type.split(".")[1]);
  return failed ? `${label}: ${t("failed")}` : label;
}
