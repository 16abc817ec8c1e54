// The snapshots that are stored with a server's disks. "Save as an image" in operations.js makes an independent copy.
import { may, nova0 } from "../../api.js";
import { ask, confirmDelete } from "../../dialog.js";
import { time } from "../../format.js";
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { statusBadge } from "../../statuses.js";
import { buttonsColumn, Table, timeColumn } from "../../table.js";
import { html } from "../../view.js";
import { Card, loaded } from "../../widgets.js";
import { isIdleIn, volumesOf } from "./status.js";

export const SNAPSHOT_STATES = "ACTIVE PAUSED SHUTOFF";
const pathOf = (server) => `/servers/${server.id}/snapshots`;

export function takeSnapshot([server]) {
  ask({
    title: t("Take a snapshot"),
    fields: [
      { name: "name", label: t("Name"), initial: new Date().toLocaleString("sv").replace(/[-:]/g, "").replace(" ", "-") },
      volumesOf(server).length > 0 && { name: "volumes", label: t("Include the attached volumes"), type: "checkbox", hint: t("Read-only volumes are never included.") },
    ],
    async run({ name, volumes }) {
      await nova0.post(pathOf(server), { snapshot: { name, volumes: Boolean(volumes) } });
      location.hash = `#${pathOf(server)}`;
    },
  });
}

function restore(server, snapshot) {
  const count = volumesOf(server).filter(({ id }) => !snapshot.volumes.includes(id)).length;
  ask({
    title: t("Restore this snapshot?"),
    text: html`<p>${t("{server} returns to the snapshot {name} of {time}. Data that no snapshot has will be lost.", { server: server.name, name: snapshot.name, time: time(snapshot.created_at) })}</p>
      <p>${t("The server keeps its addresses, rules and snapshots. A running server is restarted.")}</p>
      ${!snapshot.has_settings && html`<p class="note">${t("This snapshot is from an earlier release, so the server keeps its current user data, such as a container's environment and command.")}</p>`}
      ${count > 0 && html`<p class="note">${t("Attached volumes that are not in the snapshot and stay unchanged: {count}", { count })}</p>`}`,
    fields: [snapshot.status === "available" && snapshot.volumes.length > 0 && { name: "volumes", label: t("Also restore the volumes"), type: "checkbox", initial: true, hint: t("The root disk is always restored.") }],
    confirm: t("Restore"),
    danger: true,
    run: ({ volumes }) => nova0.post(`${pathOf(server)}/${snapshot.id}/restore`, { volumes: Boolean(volumes) }),
  });
}

export function Snapshots({ server }) {
  const state = useData(["volumes", { kind: "servers", id: server.id }], () => nova0.list(pathOf(server), "snapshots"));
  const remove = (one) => confirmDelete(t("Delete this snapshot?"), t("{name} is deleted with its volume snapshots. The server's current data is unchanged.", one),
    () => nova0.delete(`${pathOf(server)}/${one.id}`));
  const mayChange = isIdleIn(server, `${SNAPSHOT_STATES} ERROR`);
  const columns = [
    { title: t("Name"), class: "main", text: (one) => one.name, cell: (one) => html`${one.name}<small class="narrow">${time(one.created_at)}</small>` },
    { title: t("Status"), cell: statusBadge },
    { title: t("Volumes"), class: "wide", cell: (one) => one.volumes.length },
    timeColumn(t("Created"), (one) => one.created_at),
    may("member") && buttonsColumn((one) => [
      ["available", "incomplete"].includes(one.status) && mayChange && [t("Restore"), () => restore(server, one), "destructive"],
      mayChange && [t("Delete"), () => remove(one), "destructive"],
    ]),
  ];
  const actions = may("member") && html`<button disabled=${!isIdleIn(server, SNAPSHOT_STATES)} onClick=${() => takeSnapshot([server])}>${t("Take a snapshot")}</button>`;
  return html`<${Card} title=${t("Snapshots")} icon="backups" actions=${actions}>
    <small>${t("A snapshot is stored with the server's disks, and is deleted with the server. It is not a backup.")}</small>
    ${loaded(state, (rows) => html`<${Table} brief label=${t("Snapshots")} columns=${columns} rows=${rows} empty=${{ title: t("No snapshots yet.") }} />
      ${rows.some((one) => one.status === "lost") && html`<p class="note">${t("The data of a lost snapshot is no longer on the server's host, so it cannot be restored.")}</p>`}
      ${rows.some((one) => one.status === "incomplete") && html`<p class="note">${t("An incomplete snapshot has lost the data of a volume, so it restores only the server's own disks.")}</p>`}`)}
  <//>`;
}
