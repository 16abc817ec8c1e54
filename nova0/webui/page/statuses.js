// Readable names for the statuses of the OpenStack APIs. The API's own word stays available as a tooltip.
import { t } from "./language.js";
import { html } from "./view.js";

const serverLabels = () => ({
  ACTIVE: t("Running"),
  BUILD: t("Creating"),
  SHUTOFF: t("Stopped"),
  PAUSED: t("Paused"),
  SUSPENDED: t("Suspended"),
  ERROR: t("Error"),
  UNKNOWN: t("Unknown"),
  REBOOT: t("Restarting"),
  HARD_REBOOT: t("Restarting"),
  REBUILD: t("Rebuilding"),
  MIGRATING: t("Migrating"),
  RESIZE: t("Resizing"),
  REVERT_RESIZE: t("Resizing"),
  VERIFY_RESIZE: t("Needs confirmation"),
  RESCUE: t("In rescue mode"),
  SHELVED: t("Shelved"),
  SHELVED_OFFLOADED: t("Shelved"),
  PASSWORD: t("Running"),
});

const resourceLabels = () => ({
  active: [t("Available"), "good"],
  available: [t("Available"), "good"],
  "in-use": [t("Attached"), "accent"],
  incomplete: [t("Incomplete"), "bad"],
  lost: [t("Lost"), "bad"],
  queued: [t("No data"), "idle"],
  deactivated: [t("Deactivated"), "idle"],
  creating: [t("Creating"), "busy"],
  saving: [t("Uploading"), "busy"],
  uploading: [t("Uploading"), "busy"],
  importing: [t("Downloading"), "busy"],
  downloading: [t("Downloading"), "busy"],
  reserved: [t("Attaching"), "busy"],
  attaching: [t("Attaching"), "busy"],
  detaching: [t("Detaching"), "busy"],
  deleting: [t("Deleting"), "busy"],
  extending: [t("Resizing"), "busy"],
  "backing-up": [t("Backing up"), "busy"],
  restoring: [t("Restoring"), "busy"],
  "restoring-backup": [t("Restoring"), "busy"],
  reverting: [t("Restoring"), "busy"],
});

const taskLabels = () => ({
  creating_snapshot: t("taking a snapshot"),
  deleting_snapshot: t("deleting a snapshot"),
  changing_settings: t("changing settings"),
  changing_shares: t("changing shares"),
});

export const spaced = (word) => word.replace(/[_-]/g, " ");
export const taskLabel = (task) => taskLabels()[task] ?? spaced(task);
export const serverStatusLabel = (status) => serverLabels()[status] ?? status;

/** Returns the badge for the status of an image, a volume, a snapshot or a backup. */
export function statusBadge({ status }) {
  const [label, tone] = resourceLabels()[status] ?? (/^error|killed/.test(status) ? [t("Error"), "bad"] : [spaced(status), "busy"]);
  return html`<span class="badge ${tone}" title=${status}>${label}</span>`;
}
