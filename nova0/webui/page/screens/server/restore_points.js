// A server's backups, both those of its project's plans and those in the backups of the whole cloud.
import { may, nova0 } from "../../api.js";
import { ask } from "../../dialog.js";
import { ago, date, time } from "../../format.js";
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { buttonsColumn, Table } from "../../table.js";
import { html } from "../../view.js";
import { Badge, Card, loaded } from "../../widgets.js";
import { filesAction } from "../backup_files.js";
import { restoreFrom, Restores } from "../cloud_backups.js";

const REFRESH_MS = 30_000; // A member gets no event from a plan for the whole cloud.

function restoreOwn(server, backup) {
  ask({
    title: t("Restore this backup?"),
    text: t("{name} and its volumes return to the backup of {time}. All later data on these disks is lost.", { name: server.name, time: time(backup.created_at) }),
    confirm: t("Restore"),
    danger: true,
    run: () => nova0.post(`/servers/${server.id}/plan-backups/${backup.id}/restore`, {}),
  });
}

function placeOf(one) {
  if (one.source === "project") return one.stored_in;
  return html`${one.destination ? one.stored_in : t("A backup of the whole cloud")} ${one.protected && html`<${Badge} tone="good">${t("Protected")}<//>`}`;
}

function testOf({ test }) {
  const [tone, label] = { passed: ["good", t("Passed")], failed: ["bad", t("Failed")] }[test?.result] ?? ["idle", t("Not tested")];
  return html`<${Badge} tone=${tone}>${label}<//>${test?.time && html` <small title=${time(test.time)}>${[ago(test.time), test.detail].filter(Boolean).join(": ")}</small>`}`;
}

export const useRestorePoints = (server) => useData(["backup_plans", "images", "volumes", { kind: "servers", id: server.id }],
  () => nova0.list(`/servers/${server.id}/restore-points`, "restore_points"), [server.id], REFRESH_MS);

export function RestorePoints({ server }) {
  function buttons(one) {
    if (!one.test) {
      const copy = one.image_id && [t("Launch a copy"), () => (location.hash = `#/launch/${one.image_id}`)];
      return one.status === "available" ? [[t("Restore"), () => restoreOwn(server, one), "destructive"], copy] : [];
    }
    const modes = [[t("Restore"), "replace", "destructive"], [t("Restore as a copy"), "copy"], [t("Restore a disk as a volume"), "disk"]];
    const restores = may("admin") ? modes.map(([label, mode, tone]) => [label, () => restoreFrom(one, mode), tone]) : [];
    return [filesAction(t("Files"), "server", server.id, one.id), ...restores];
  }
  const state = useRestorePoints(server);
  const columns = [
    { title: t("Created"), class: "main", order: (one) => date(one.created_at), cell: (one) => html`${time(one.created_at)} <small>${ago(one.created_at)}</small>` },
    { title: t("Stored in"), class: "prose", isBelow: true, cell: placeOf },
    { title: t("Last test"), class: "prose", isBelow: true, cell: testOf },
    may("member") && buttonsColumn(buttons),
  ];
  return html`<${Card} title=${t("Restore points")} icon="backups">
      ${loaded(state, (rows) => html`<${Table} brief label=${t("Restore points")} columns=${columns} rows=${rows} empty=${{ title: t("No backups yet.") }} />
        ${!may("admin") && rows.some((one) => one.test) && html`<small>${t("Only an administrator can restore from a backup of the whole cloud.")}</small>`}`)}
    <//>
    <${Restores} serverId=${server.id} />`;
}
