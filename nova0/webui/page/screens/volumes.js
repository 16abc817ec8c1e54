// The project's volumes, their snapshots and backups; and those of one server, as a tab of its screen.
import { compute, may, session, volume } from "../api.js";
import { ask, attempt } from "../dialog.js";
import { byName, gib, nameOf, options, time } from "../format.js";
import { t } from "../language.js";
import { servers, useData } from "../live.js";
import { html } from "../view.js";
import { Badge, buttonsColumn, Card, loaded, Screen, Table } from "../widgets.js";
import { bootableImages, imageOptions } from "./server/choices.js";

const SAME = {
  openstack: ["openstack volume list", "# openstack volume create --size 10 NAME", "# openstack server add volume SERVER NAME"],
  nova0: ["nova0 volume list", "# nova0 volume create NAME 10", "# nova0 volume attach NAME SERVER"],
  python: ["for volume in cloud.block_storage.volumes():", "    print(volume.name, volume.status)"],
};
const MESSAGES = 3;

const toneOf = ({ status }) => (status.startsWith("error") ? "bad" : ({ "in-use": "good", available: "idle" }[status] ?? "busy"));
const status = (one) => html`<${Badge} tone=${toneOf(one)}>${one.status}<//>`;
const act = (one, action, value) => volume.post(`/volumes/${one.id}/action`, { [action]: value });
const attach = (serverId, volumeId) => compute.post(`/servers/${serverId}/os-volume_attachments`, { volumeAttachment: { volumeId } });
const isFree = (one) => one.status === "available" || (one.multiattach && one.status === "in-use");
const sizeField = (initial, least) => ({ name: "size", label: t("Size (GiB)"), type: "number", min: least, initial });

async function add() {
  ask({
    title: t("Add a volume"),
    fields: [
      { name: "name", label: t("Name") },
      sizeField(10, 1),
      { name: "imageRef", label: t("Image"), options: [["", t("None")], ...imageOptions(await bootableImages())], optional: true },
    ],
    run: ({ name, size, imageRef }) => volume.post("/volumes", { volume: { name, size: Number(size), imageRef: imageRef || undefined } }),
  });
}

function detach(one, serverId) {
  ask({
    title: t("Detach"),
    text: t("Unmount {name} in the guest first. The volume keeps its data.", { name: nameOf(one) }),
    run: () => compute.delete(`/servers/${serverId}/os-volume_attachments/${one.id}`),
  });
}

function buttonsOf(one, own, backups) {
  const title = (text, what) => [text, () => ask({ title: text, ...what })];
  const rests = one.status === "available";
  return [
    isFree(one) && title(t("Attach"), {
      fields: [{ name: "serverId", label: t("Server"), options: options(byName(own)) }],
      run: ({ serverId }) => attach(serverId, one.id),
    }),
    one.attachments.length === 1 && [t("Detach"), () => detach(one, one.attachments[0].server_id)],
    (rests || one.status === "in-use") && title(t("Take a snapshot"), {
      fields: [{ name: "name", label: t("Name"), initial: `${nameOf(one)}-${new Date().toISOString().slice(0, 10)}` }],
      run: ({ name }) => volume.post("/snapshots", { snapshot: { name, volume_id: one.id } }),
    }),
    (rests || one.status === "in-use") && title(t("Back up"), {
      fields: [
        { name: "name", label: t("Name"), initial: `${nameOf(one)}-${new Date().toISOString().slice(0, 10)}` },
        backups.some((backup) => backup.volume_id === one.id && backup.status === "available")
          && { name: "incremental", label: t("Incremental (changes since the last backup)"), type: "checkbox" },
      ],
      run: ({ name, incremental }) => volume.post("/backups", { backup: { name, volume_id: one.id, force: true, incremental: Boolean(incremental) } }),
    }),
    (rests || one.status === "in-use") && title(t("Extend"), { fields: [sizeField(one.size + 1, one.size + 1)], run: ({ size }) => act(one, "os-extend", { new_size: Number(size) }) }),
    !one.attachments.length && title(t("Delete"), {
      text: t("All data on {name} will be lost.", { name: nameOf(one) }),
      danger: true,
      run: () => volume.delete(`/volumes/${one.id}`),
    }),
  ];
}

function Snapshots({ snapshots, volumes }) {
  const volumeOf = (one) => volumes.find(({ id }) => id === one.volume_id) ?? { id: one.volume_id };
  const copy = (one) => ask({
    title: t("Create a volume"),
    fields: [{ name: "name", label: t("Name") }],
    run: ({ name }) => volume.post("/volumes", { volume: { name, snapshot_id: one.id } }),
  });
  const revert = (one) => ask({
    title: t("Revert"),
    text: t("Data written to {name} since this snapshot will be lost.", { name: nameOf(volumeOf(one)) }),
    danger: true,
    run: () => act(volumeOf(one), "revert", { snapshot_id: one.id, "nova0:keep_size": true }),
  });
  const remove = (one) => ask({ title: t("Delete"), text: nameOf(one), danger: true, run: () => volume.delete(`/snapshots/${one.id}`) });
  const columns = [
    { title: t("Name"), cell: nameOf },
    { title: t("Status"), cell: status },
    { title: t("Volume"), cell: (one) => nameOf(volumeOf(one)) },
    { title: t("Created"), class: "wide", cell: (one) => time(one.created_at) },
    may("member") && buttonsColumn((one) => [
      one.status === "available" && [t("Create a volume"), () => copy(one)],
      one.status === "available" && volumeOf(one).status === "available" && [t("Revert"), () => revert(one)],
      [t("Delete"), () => remove(one)],
    ]),
  ];
  return html`<${Card} title=${t("Snapshots")}>
    <${Table} label=${t("Snapshots")} columns=${columns} rows=${snapshots} empty=${t("No snapshots yet.")} />
  <//>`;
}

function Backups({ backups, volumes }) {
  const volumeOf = (one) => volumes.find(({ id }) => id === one.volume_id);
  const restore = (one, wanted) => volume.post(`/backups/${one.id}/restore`, { restore: wanted });
  const copy = (one) => ask({ title: t("Create a volume"), fields: [{ name: "name", label: t("Name") }], run: ({ name }) => restore(one, { name }) });
  const overwrite = (one) => ask({
    title: t("Restore"),
    text: t("All data on {name} will be lost.", { name: nameOf(volumeOf(one)) }),
    danger: true,
    run: () => restore(one, { volume_id: one.volume_id }),
  });
  const remove = (one) => ask({ title: t("Delete"), text: nameOf(one), danger: true, run: () => volume.delete(`/backups/${one.id}`) });
  const columns = [
    ...firstColumns(),
    { title: t("Volume"), class: "wide", cell: (one) => volumeOf(one) && nameOf(volumeOf(one)) },
    { title: t("Created"), class: "wide", cell: (one) => time(one.created_at) },
    may("member") && buttonsColumn((one) => [
      one.status === "available" && [t("Create a volume"), () => copy(one)],
      one.status === "available" && ["available", "error_restoring"].includes(volumeOf(one)?.status) && [t("Restore"), () => overwrite(one)],
      ["available", "error"].includes(one.status) && !one.has_dependent_backups && [t("Delete"), () => remove(one)],
    ]),
  ];
  return html`<${Card} title=${t("Backups")}>
    <${Table} label=${t("Backups")} columns=${columns} rows=${backups} empty=${t("No backups yet. Backups are kept when their volume is deleted.")} />
  <//>`;
}

const firstColumns = () => [
  { title: t("Name"), cell: nameOf },
  { title: t("Status"), cell: status },
  { title: t("Size"), cell: (one) => html`${gib(one.size)} ${one.encrypted && html`<${Badge} tone="idle">${t("Encrypted")}<//>`}` },
];

export function ServerVolumes({ server }) {
  const whose = may("admin") ? { all_tenants: true, project_id: server.tenant_id } : {};
  const state = useData(["volumes", { kind: "servers", id: server.id }], async () => byName(await volume.list("/volumes/detail", "volumes", whose)));
  const here = (one) => one.attachments.find(({ server_id }) => server_id === server.id);
  const columns = [
    ...firstColumns(),
    { title: t("Device"), cell: (one) => here(one).device },
    may("member") && buttonsColumn((one) => [[t("Detach"), () => detach(one, server.id)]]),
  ];
  return loaded(state, (all) => {
    const free = all.filter((one) => isFree(one) && !here(one));
    const choose = () => ask({
      title: t("Attach"),
      fields: [{ name: "volumeId", label: t("Volume"), options: options(free) }],
      run: ({ volumeId }) => attach(server.id, volumeId),
    });
    return html`${may("member") && html`<div class="buttons">
        <button disabled=${!free.length} onClick=${choose}>${t("Attach")}</button><a href="#/volumes">${t("Add a volume")}</a>
      </div>`}
      <${Table} label=${t("Volumes")} columns=${columns} rows=${all.filter(here)} empty=${t("None")} />`;
  });
}

async function read() {
  const [volumes, snapshots, backups, { messages }] = await Promise.all([
    volume.list("/volumes/detail", "volumes"),
    volume.list("/snapshots/detail", "snapshots"),
    volume.list("/backups/detail", "backups"),
    volume.get("/messages"),
  ]);
  return { volumes: byName(volumes), snapshots, backups, messages };
}

export default function Volumes() {
  const state = useData(["volumes"], read);
  const own = (servers.use().data ?? []).filter((one) => one.tenant_id === session.value?.project.id);
  const link = ({ server_id: id }) => html`<a href="#/servers/${id}/volumes">${own.find((one) => one.id === id)?.name ?? id}</a> `;
  const columns = [
    ...firstColumns(),
    { title: t("Server"), class: "wide", cell: (one) => one.attachments.map(link) },
    may("admin") && { title: t("Host"), class: "wide", cell: (one) => one["os-vol-host-attr:host"]?.split("#")[0] },
    may("member") && buttonsColumn((one) => buttonsOf(one, own, state.data.backups)),
  ];
  const actions = may("member") && html`<button class="primary" onClick=${attempt(add)}>${t("Add a volume")}</button>`;
  function failures({ volumes, snapshots, backups, messages }) {
    const about = (message) => [...volumes, ...snapshots, ...backups].find((one) => one.id === message.resource_uuid);
    return messages.filter(about).sort((a, b) => b.created_at.localeCompare(a.created_at)).slice(0, MESSAGES)
      .map((one) => html`<p class="problem">${nameOf(about(one))}, ${time(one.created_at)}: ${one.user_message}</p>`);
  }
  return html`<${Screen} title=${t("Volumes")} actions=${actions} same=${SAME}>
    ${loaded(state, (data) => html`${failures(data)}
      <${Table} label=${t("Volumes")} columns=${columns} rows=${data.volumes} empty=${t("No volumes yet. A volume is a disk that outlives its server.")} />
      <${Snapshots} ...${data} />
      <${Backups} ...${data} />`)}
  <//>`;
}
