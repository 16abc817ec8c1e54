// The project's volumes, their snapshots and backups; and the card with the volumes of one server.
import { compute, identity, may, session, volume } from "../api.js";
import { ask, attempt } from "../dialog.js";
import { byName, gib, nameOf, options, time, today } from "../format.js";
import { t } from "../language.js";
import { holding, servers, sleep, useData } from "../live.js";
import { statusBadge } from "../statuses.js";
import { buttonsColumn, Table, timeColumn } from "../table.js";
import { html } from "../view.js";
import { Badge, Card, loaded, Screen } from "../widgets.js";
import { filesAction } from "./backup_files.js";
import { isReplicated, mountsVolumes, serverMode, supports, useDrivers } from "./server/drivers.js";
import { bootableImages, hasReplicatedStorage, imageOptions, MOUNT, mountProperties, READ_ONLY, REPLICATED_TYPE } from "./server/choices.js";
import { Graphs, spaceColumn, useUsage } from "./usage.js";

const SAME = {
  openstack: ["openstack volume list", "# openstack volume create --size 10 NAME", "# openstack server add volume SERVER NAME"],
  nova0: ["nova0 volume list", "# nova0 volume create NAME 10", "# nova0 volume attach NAME SERVER"],
  python: ["for volume in cloud.block_storage.volumes():", "    print(volume.name, volume.status)"],
};
const MESSAGES = 3;
const POLL_INTERVAL_MS = 300;

const projectOf = (one) => one["os-vol-tenant-attr:tenant_id"] ?? session.value?.project.id;
const act = (one, action, value) => volume.post(`/volumes/${one.id}/action`, { [action]: value });
const isFree = (one) => one.status === "available" || (one.multiattach && one.status === "in-use");
/** Returns whether only containers have a volume, so that another container of their host can join them. */
export const isShareable = (one, all) => one.status === "in-use" && !one.multiattach
  && one.attachments.every(({ server_id }) => all.some((server) => server.id === server_id && mountsVolumes(serverMode(server))));
const typeFor = (replicated) => (replicated ? REPLICATED_TYPE : undefined);
const sizeField = (initial, least) => ({ name: "size", label: t("Size (GiB)"), type: "number", min: least, initial });
const pathField = (server) => server && mountsVolumes(serverMode(server))
  && { name: "path", label: t("Path in the container"), pattern: "/.+", optional: true, hint: t("The default is /mnt/DEVICE, such as /mnt/vdb.") };

/** Attaches a volume. The mount path in a container is a server property, which the attachment's tag selects. That tag also asks to join other containers. */
async function attach(server, { id: volumeId, status }, path) {
  const isTagged = path || (status === "in-use" && mountsVolumes(serverMode(server)));
  const leftovers = isTagged ? [MOUNT + volumeId, READ_ONLY + volumeId].filter((key) => key in (server.metadata ?? {})) : [];
  for (const key of leftovers) await compute.delete(`/servers/${server.id}/metadata/${key}`);
  if (path) await compute.post(`/servers/${server.id}/metadata`, { metadata: mountProperties(volumeId, path) });
  await compute.post(`/servers/${server.id}/os-volume_attachments`, { volumeAttachment: { volumeId, tag: isTagged ? volumeId : undefined } });
}

async function add() {
  ask({
    title: t("Add a volume"),
    fields: [
      { name: "name", label: t("Name") },
      sizeField(10, 1),
      { name: "imageRef", label: t("Image"), options: [["", t("None")], ...imageOptions(await bootableImages())], optional: true },
      (await hasReplicatedStorage()) && { name: "replicated", label: t("Replicated"), type: "checkbox" },
    ],
    run: ({ name, size, imageRef, replicated }) =>
      volume.post("/volumes", { volume: { name, size: Number(size), imageRef: imageRef || undefined, volume_type: typeFor(replicated) } }),
  });
}

function detach(one, serverId) {
  ask({
    title: t("Detach"),
    text: t("Unmount {name} in the guest first. The volume keeps its data.", { name: nameOf(one) }),
    run: () => compute.delete(`/servers/${serverId}/os-volume_attachments/${one.id}`),
  });
}

/** Creates a volume and attaches it. If that fails, the volume is deleted again. */
function addAttached(server) {
  ask({
    title: t("Add a volume"),
    fields: [{ name: "name", label: t("Name"), initial: `${server.name}-data` }, sizeField(10, 1), pathField(server)],
    run: ({ name, size, path }) => holding(async () => {
      let created = (await volume.post("/volumes", { volume: { name, size: Number(size), volume_type: typeFor(isReplicated(server)) } })).volume;
      while (created.status === "creating") {
        await sleep(POLL_INTERVAL_MS);
        created = (await volume.get(`/volumes/${created.id}`)).volume;
      }
      await attach(server, created, path).catch(async (error) => {
        await volume.delete(`/volumes/${created.id}`);
        throw error;
      });
    }),
  });
}

const dialogAction = (title, what) => [title, () => ask({ title, ...what }), what.danger && "destructive"];

/** Returns the actions that work whether or not the volume is attached. */
function copyActions(one, backups) {
  const name = { name: "name", label: t("Name"), initial: `${nameOf(one)}-${today()}` };
  const hasBackup = backups.some((backup) => backup.volume_id === one.id && backup.status === "available");
  return ["available", "in-use"].includes(one.status) ? [
    dialogAction(t("Extend"), { fields: [sizeField(one.size + 1, one.size + 1)], run: ({ size }) => act(one, "os-extend", { new_size: Number(size) }) }),
    dialogAction(t("Take a snapshot"), { fields: [name], run: ({ name }) => volume.post("/snapshots", { snapshot: { name, volume_id: one.id } }) }),
    dialogAction(t("Back up"), {
      fields: [name, hasBackup && { name: "incremental", label: t("Incremental (changes since the last backup)"), type: "checkbox" }],
      run: ({ name, incremental }) => volume.post("/backups", { backup: { name, volume_id: one.id, force: true, incremental: Boolean(incremental) } }),
    }),
  ] : [];
}

function buttonsOf(one, servers, backups) {
  return [
    (isFree(one) || isShareable(one, servers)) && dialogAction(t("Attach"), {
      fields({ serverId }) {
        const candidates = byName(servers.filter((server) => server.tenant_id === projectOf(one) && supports(server, "volumes")
          && (isFree(one) || (mountsVolumes(serverMode(server)) && !one.attachments.some(({ server_id }) => server_id === server.id)))));
        return [{ name: "serverId", label: t("Server"), options: options(candidates) }, pathField(candidates.find(({ id }) => id === serverId) ?? candidates[0])];
      },
      run: ({ serverId, path }) => attach(servers.find(({ id }) => id === serverId), one, path),
    }),
    one.attachments.length === 1 && [t("Detach"), () => detach(one, one.attachments[0].server_id)],
    ...copyActions(one, backups),
    filesAction(t("Restore points"), "volume", one.id),
    !one.attachments.length && dialogAction(t("Delete"), {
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
    { title: t("Name"), class: "main", cell: nameOf },
    { title: t("Status"), cell: statusBadge },
    { title: t("Volume"), class: "wide", cell: (one) => nameOf(volumeOf(one)) },
    timeColumn(t("Created"), (one) => one.created_at),
    may("member") && buttonsColumn((one) => [
      one.status === "available" && [t("Create a volume"), () => copy(one)],
      one.status === "available" && volumeOf(one).status === "available" && [t("Revert"), () => revert(one), "destructive"],
      [t("Delete"), () => remove(one), "destructive"],
    ]),
  ];
  return html`<${Card} title=${t("Snapshots")} icon="images">
    <${Table} compact label=${t("Snapshots")} columns=${columns} rows=${snapshots} empty=${{ title: t("No snapshots yet."), text: t("A snapshot keeps a volume's current state on the same host.") }} />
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
    timeColumn(t("Created"), (one) => one.created_at),
    may("member") && buttonsColumn((one) => [
      one.status === "available" && [t("Create a volume"), () => copy(one)],
      one.status === "available" && ["available", "error_restoring"].includes(volumeOf(one)?.status) && [t("Restore"), () => overwrite(one), "destructive"],
      ["available", "error"].includes(one.status) && !one.has_dependent_backups && [t("Delete"), () => remove(one), "destructive"],
    ]),
  ];
  return html`<${Card} title=${t("Backups")} icon="backups">
    <${Table} compact label=${t("Backups")} columns=${columns} rows=${backups} empty=${{ title: t("No backups yet."), text: t("Backups are kept when their volume is deleted.") }} />
  <//>`;
}

const firstColumns = () => [
  { title: t("Name"), class: "main", cell: nameOf },
  { title: t("Status"), cell: statusBadge },
  { title: t("Size"), class: "wide", order: (one) => one.size, cell: (one) => html`${gib(one.size)} ${one.encrypted && html`<${Badge} tone="idle">${t("Encrypted")}<//>`}
    ${one.volume_type === REPLICATED_TYPE && html`<${Badge} tone="idle">${t("Replicated")}<//>`}` },
];

export function ServerVolumes({ server }) {
  const whose = may("admin") ? { all_tenants: true, project_id: server.tenant_id } : {};
  const state = useData(["volumes", { kind: "servers", id: server.id }], async () => byName(await volume.list("/volumes/detail", "volumes", whose)));
  const here = (one) => one.attachments.find(({ server_id }) => server_id === server.id);
  const isMounted = mountsVolumes(serverMode(server));
  const readAttachments = async () => (isMounted ? compute.list(`/servers/${server.id}/os-volume_attachments`, "volumeAttachments") : []);
  const attachments = useData(["volumes", { kind: "servers", id: server.id }], readAttachments, [isMounted]).data;
  function mountPath({ id }) {
    const found = attachments?.find((one) => one.volumeId === id);
    return found && (found["nova0:mount_path"] ?? found.device?.replace("/dev/", "/mnt/"));
  }
  const [name, , size] = firstColumns();
  const columns = [
    name,
    { ...size, class: "" },
    isMounted ? { title: t("Mount path"), cell: mountPath } : { title: t("Device"), cell: (one) => here(one).device },
    may("member") && buttonsColumn((one) => [[t("Detach"), () => detach(one, server.id)], ...copyActions(one, [])]),
  ];
  const all = servers.use().data ?? [];
  const free = (state.data ?? []).filter((one) => (isFree(one) || (isMounted && isShareable(one, all))) && !here(one));
  const choose = () => ask({
    title: t("Attach"),
    fields: [{ name: "volumeId", label: t("Volume"), options: options(free) }, pathField(server)],
    run: ({ volumeId, path }) => attach(server, free.find(({ id }) => id === volumeId), path),
  });
  const actions = may("member") && html`${free.length > 0 && html`<button onClick=${choose}>${t("Attach")}</button>`}
    ${server.tenant_id === session.value?.project.id && html`<button onClick=${() => addAttached(server)}>${t("Add a volume")}</button>`}`;
  const empty = { title: t("No volumes attached."), text: t("A volume is an extra disk that outlives its server.") };
  return html`<${Card} title=${t("Volumes")} icon="volumes" actions=${actions}>
    ${loaded(state, (all) => html`<${Table} brief label=${t("Volumes")} columns=${columns} rows=${all.filter(here)} empty=${empty} />`)}
  <//>`;
}

/** An administrator gets the volumes of all projects, as with servers. */
async function read() {
  const scope = { all_tenants: may("admin") || null };
  const [volumes, snapshots, backups, { messages }, projects] = await Promise.all([
    ...["volumes", "snapshots", "backups"].map((kind) => volume.list(`/${kind}/detail`, kind, scope)),
    volume.get("/messages"),
    may("admin") ? identity.list("/projects", "projects") : [],
  ]);
  return { volumes: byName(volumes), snapshots, backups, messages, projects };
}

function VolumeGraphs({ id }) {
  const state = useData([{ kind: "volumes", id }], () => volume.get(`/volumes/${id}`));
  return loaded(state, (found) => html`<${Screen} title=${nameOf(found.volume)} beside=${statusBadge(found.volume)} same=${SAME}>
    <${Graphs} path="/volumes/${id}" absence=${t("A volume is sampled while a running server uses it.")} />
  <//>`);
}

export default function Volumes({ words: [id] }) {
  return /^[0-9a-f-]{36}$/.test(id) ? html`<${VolumeGraphs} key=${id} id=${id} />` : html`<${List} />`;
}

function List() {
  const usage = useUsage("volumes");
  useDrivers();
  const state = useData(["volumes", "servers"], read);
  const all = servers.use().data ?? [];
  const placeOf = (one) => one["os-vol-host-attr:host"]?.split("#")[0].split("@") ?? [];
  const link = ({ server_id: id }) => html`<a href="#/servers/${id}">${all.find((one) => one.id === id)?.name ?? id}</a> `;
  const [name, ...others] = firstColumns();
  const columns = [
    { ...name, cell: (one) => html`<a href="#/volumes/${one.id}">${nameOf(one)}</a>` },
    ...others,
    spaceColumn(t("Used space"), usage),
    { title: t("Server"), class: "wide", cell: (one) => one.attachments.map(link) },
    may("admin") && { title: t("Host"), class: "wide", cell: (one) => placeOf(one)[0] },
    may("admin") && { title: t("Pool"), class: "wide", cell: (one) => placeOf(one)[1] },
    may("admin") && { title: t("Project"), class: "wide", cell: (one) => state.data.projects.find(({ id }) => id === projectOf(one))?.name },
    may("member") && buttonsColumn((one) => buttonsOf(one, all, state.data.backups)),
  ];
  const actions = may("member") && html`<button class="primary" onClick=${attempt(add)}>${t("Add a volume")}</button>`;
  function failures({ volumes, snapshots, backups, messages }) {
    const about = (message) => [...volumes, ...snapshots, ...backups].find((one) => one.id === message.resource_uuid);
    return messages.filter(about).sort((a, b) => b.created_at.localeCompare(a.created_at)).slice(0, MESSAGES)
      .map((one) => html`<p class="problem">${nameOf(about(one))}, ${time(one.created_at)}: ${one.user_message}</p>`);
  }
  return html`<${Screen} title=${t("Volumes")} actions=${actions} same=${SAME}>
    ${loaded(state, (data) => html`${failures(data)}
      <${Table} label=${t("Volumes")} columns=${columns} rows=${data.volumes} empty=${{ icon: "volumes", title: t("No volumes yet."), text: t("A volume is an extra disk that outlives its server.") }} />
      <${Snapshots} ...${data} />
      <${Backups} ...${data} />`)}
  <//>`;
}
