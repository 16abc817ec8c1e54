// The first tab of a server: how to connect, its graphs, and everything that is attached to it.
import { image, may, network, nova0, session, unlessGone } from "../../api.js";
import { ask, attempt, confirmDelete } from "../../dialog.js";
import { bytes, EXPIRES_AT, flavorSize, nameOf, time } from "../../format.js";
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { statusBadge } from "../../statuses.js";
import { buttonsColumn, Table } from "../../table.js";
import { html } from "../../view.js";
import { Card, Facts, loaded } from "../../widgets.js";
import { addPlan, removePlan } from "../backups.js";
import { errorsOf, listPlans, scheduleOf } from "../plan_data.js";
import { ruleFields, ruleOf, Rules } from "../firewall.js";
import { ServerShares } from "../shares.js";
import { Graphs } from "../usage.js";
import { ServerVolumes } from "../volumes.js";
import { Application } from "./application.js";
import { bootableImages, marked, MOUNT, START_DELAY, START_ORDER } from "./choices.js";
import { Connect } from "./connect.js";
import { isOci, isReplicated, REPLICATED_PROPERTY, serverKind, supports } from "./drivers.js";
import { rebuild, saveAsImage } from "./operations.js";
import { useRestorePoints } from "./restore_points.js";
import { hostOf, useOtherProject } from "./status.js";

function CdDrive({ server }) {
  const path = `/servers/${server.id}/cdrom`;
  const { data } = useData([{ kind: "servers", id: server.id }, "images"], async () => ({
    ...(await nova0.get(path)).cdrom,
    isos: (await bootableImages()).filter((one) => one.disk_format === "iso"),
  }));
  if (!data || !(data.image_id || data.isos.length)) return null;
  const set = (cdrom) => nova0.put(path, { cdrom });
  const fromCd = data.boot_order[0] === "cdrom";
  const insert = () => ask({
    title: t("Insert"),
    fields: [{ name: "image_id", label: t("Image"), options: data.isos.map((one) => [one.id, marked(one)]) }],
    run: set,
  });
  const medium = data.image_id && nameOf(data.isos.find((one) => one.id === data.image_id) ?? { id: data.image_id });
  return html`<${Card} title=${t("CD drive")} icon="images">
    <${Facts} facts=${[[t("Media"), medium || t("nothing")], [t("Boot order"), fromCd ? t("CD, then disk") : t("disk, then CD")]]} />
    ${may("member") && html`<div class="buttons">
      <button onClick=${insert} disabled=${!data.isos.length}>${t("Insert")}</button>
      <button onClick=${attempt(() => set({ image_id: null }))} disabled=${!data.image_id}>${t("Eject")}</button>
      <button onClick=${attempt(() => set({ boot_order: data.boot_order.toReversed() }))}>
        ${fromCd ? t("Boot from the disk first") : t("Boot from the CD first")}
      </button>
    </div><small>${t("A new boot order applies at the next start or hard restart.")}</small>`}
  <//>`;
}

function Details({ server, source, cell, exits }) {
  const { flavor } = server;
  const otherProject = useOtherProject()(server);
  const facts = [
    [t("Project"), otherProject],
    [t("Kind"), serverKind(server)],
    [t("Image"), source ? nameOf(source) : server.image?.id],
    [t("Size"), flavor.original_name.startsWith("custom-") ? flavorSize(flavor) : `${flavorSize(flavor)} (${flavor.original_name})`],
    [t("Replicated"), isReplicated(server) && t("Yes")],
    [t("SSH key"), server.key_name],
    [t("Cell"), cell?.name],
    [t("Host"), hostOf(server)],
    [t("Created"), time(server.created)],
    [t("Restarts"), exits?.restarts || null],
    [t("Last exit status"), exits?.last_status],
    [t("Expires"), time(server.metadata?.[EXPIRES_AT])],
    [t("Start order"), server.metadata?.[START_ORDER]],
    [t("Start delay (seconds)"), server.metadata?.[START_DELAY]],
    [t("Locked"), server.locked && (server.locked_reason || t("yes"))],
    [t("Description"), server.description],
    [t("Tags"), server.tags?.join(", ")],
    ["ID", server.id],
  ];
  return html`<${Card} title=${t("Details")} icon="info"><${Facts} facts=${facts} /><//>`;
}

function Firewall({ server }) {
  const state = useData(["networks"], () => Promise.all([
    network.list("/ports", "ports", { device_id: server.id }),
    network.list("/security-groups", "security_groups", { project_id: server.tenant_id }),
  ]));
  const add = () => ask({
    title: t("Add an inbound rule"),
    text: t("The rule applies only to {name}.", server),
    fields: ruleFields(),
    run: (values) => nova0.post(`/servers/${server.id}/firewall-rules`, { rule: ruleOf(values) }),
  });
  return html`<${Card} title=${t("Firewall")} icon="firewall" actions=${may("member") && html`<button onClick=${add}>${t("Add an inbound rule")}</button>`}>
    ${loaded(state, ([ports, groups]) => html`
      ${ports.some((one) => !one.port_security_enabled) && html`<p class="note">${t("An interface has port security disabled, so it accepts all traffic.")}</p>`}
      <${Rules} brief groups=${groups.filter(({ id }) => ports.some((one) => one.security_groups.includes(id)))} known=${groups} />`)}
  <//>`;
}

/** Lists the images that were made from the server, with the actions on them. */
function Copies({ server, label, rows, empty }) {
  // A rebuild would leave out the volumes that a plan has saved with the image.
  const restore = (one) => (/^(daily|weekly)-[0-9a-f]{8}$/.test(one.backup_type) ? (location.hash = `#/servers/${server.id}/backups`) : rebuild([server], one.id));
  const remove = (one) => confirmDelete(t("Delete this image?"), nameOf(one), () => image.delete(`/images/${one.id}`));
  const columns = [
    { title: t("Name"), class: "main", cell: nameOf },
    { title: t("Status"), cell: statusBadge },
    { title: t("Size"), class: "wide", cell: (one) => bytes(one.size), order: (one) => one.size },
    may("member") && buttonsColumn((one) => [
      one.status === "active" && [t("Launch a copy"), () => (location.hash = `#/launch/${one.id}`)],
      one.status === "active" && supports(server, "rebuild") && [t("Restore"), attempt(() => restore(one)), "destructive"],
      [t("Delete"), () => remove(one), "destructive"],
    ]),
  ];
  return html`<${Table} brief label=${label} columns=${columns} rows=${rows} empty=${empty} />`;
}

function ImagesAndBackups({ server }) {
  const state = useData(["images"], () => image.list("/images", "images", { instance_uuid: server.id, owner: server.tenant_id }));
  const plans = (useData(["backup_plans"], listPlans).data ?? []).filter((one) => one.server_id === server.id || (one.project_id === server.tenant_id && server.tags?.includes(one.tag)));
  const points = (useRestorePoints(server).data ?? []).filter((one) => one.status === "available");
  const mayPlan = may("member") && server.tenant_id === session.value?.project.id;
  const copies = (label, isBackup, empty) => loaded(state, (all) =>
    html`<${Copies} server=${server} label=${label} rows=${all.filter((one) => (one.image_type === "backup") === isBackup)} empty=${empty} />`);
  return html`<${Card} title=${t("Saved images")} icon="images" actions=${may("member") && html`<button onClick=${() => saveAsImage([server])}>${t("Save as an image")}</button>`}>
      ${copies(t("Saved images"), false, { title: t("No images yet."), text: t("An image is a full copy of the disk. It outlives the server, and can launch new servers.") })}
    <//>
    <${Card} title=${t("Backups")} icon="backups"
      actions=${mayPlan && html`<button onClick=${() => addPlan([[{ server_id: server.id }, server.name]])}>${t("Add a backup plan")}</button>`}>
      ${plans.length > 0 && html`<ul class="lines">${plans.map((one) => html`<li key=${one.id}>
        <span>${scheduleOf(one)} <small class="error">${errorsOf(one)[0]}</small></span>
        ${mayPlan && !one.tag && html`<button class="destructive" onClick=${() => removePlan(one)}>${t("Delete the plan")}</button>`}
      </li>`)}</ul>`}
      ${points.length > 0 && html`<p><a href="#/servers/${server.id}/backups">${t("Restore points: {count}. The newest is of {time}.", { count: points.length, time: time(points[0].created_at) })}</a></p>`}
      ${(!points.length || state.data?.some((one) => one.image_type === "backup")) && copies(t("Backups"), true, { title: t("No backups yet."), text: !plans.length && t("A backup plan copies the server's disk and volumes every day or week.") })}
    <//>`;
}

export function Summary({ server, cell, exits }) {
  const imageId = server.image?.id;
  const source = useData([], async () => (imageId ? image.get(`/images/${imageId}`).catch(unlessGone) : null), [imageId]).data;
  const properties = Object.entries(server.metadata ?? {}).filter(([key]) => !key.startsWith(MOUNT) && ![START_ORDER, START_DELAY, REPLICATED_PROPERTY].includes(key));
  return html`<div class="cards pairs"><${Connect} server=${server} image=${source} /><${Details} server=${server} source=${source} cell=${cell} exits=${exits} /></div>
    ${isOci(server) && html`<${Application} server=${server} cell=${cell} />`}
    <${Graphs} hasLive path="/servers/${server.id}" memory=${server.flavor.ram} status=${server.status}
      absence=${t("Only running QEMU virtual machines and containers are sampled.")} />
    <div class="cards pairs">
      ${!cell && supports(server, "volumes") && html`<${ServerVolumes} server=${server} />`}
      ${!cell && html`<${ServerShares} server=${server} />`}
      ${!cell && html`<${Firewall} server=${server} />`}
      ${supports(server, "snapshot") && html`<${ImagesAndBackups} server=${server} />`}
      ${properties.length > 0 && html`<${Card} title=${t("Properties")} icon="events"><${Facts} facts=${properties} /><//>`}
      ${supports(server, "change_cd") && html`<${CdDrive} server=${server} />`}
    </div>`;
}
