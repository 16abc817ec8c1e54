import { address, image, may, nova0, unlessGone } from "../api.js";
import { ask, attempt, toast } from "../dialog.js";
import { bytes, byName, nameOf } from "../format.js";
import { t } from "../language.js";
import { holding, servers, useData } from "../live.js";
import { statusBadge } from "../statuses.js";
import { buttonsColumn, Table, timeColumn } from "../table.js";
import { Drop, sendFile } from "../uploads.js";
import { html } from "../view.js";
import { Badge, loaded, Meter, Screen } from "../widgets.js";
import { reportEnd, useOperations } from "../workflows.js";
import { listDistributions, startDownload } from "./launch/distributions.js";
import { pullImage } from "./launch/oci.js";
import { ifPullsAllowed, showRegistries } from "./registries.js";
import { isDisk, isOwn, marked } from "./server/choices.js";
import { canRun, imageKind, kindLabel, runsOci, useDrivers } from "./server/drivers.js";

const SAME = {
  openstack: ["openstack image list --long", "# openstack image create --disk-format qcow2 --file FILE NAME"],
  nova0: ["nova0 image list", "# nova0 image add debian|URL|FILE"],
  python: ["for image in cloud.image.images():", "    print(image.name, image.status)", '# cloud.create_image("NAME", filename="FILE")'],
};
const FORMATS = ["qcow2", "raw", "iso", "root-tar", "vmdk", "vdi", "vhd", "vhdx"];
const SUFFIXES = /(?<=.)(\.(qcow2|img|raw|iso|tar|ova|vmdk|vdi|vhdx?))*\.\w+$/i;

/** Makes an image and has `fill(id)` give it its bytes; where that fails or answers false, none is left. */
async function add(name, disk_format, fill) {
  const { id } = await image.post("/images", { name, disk_format, container_format: "bare" });
  const filled = fill(id);
  if ((await filled.catch(() => false)) === false) await image.delete(`/images/${id}`).catch(unlessGone);
  return filled;
}

function upload(files) {
  // `tag` selects one of several saved container images in the file.
  const one = (file, tag) => attempt(async () => {
    const name = tag ?? file.name.replace(SUFFIXES, "");
    if (!file.size) throw new Error(t("{name} is empty.", file));
    await add(name, "raw", async (id) => { // The controller identifies the file, and sets the real format.
      if (!(await sendFile(address(`image/v2/images/${id}/stage`), file))) return false;
      const { operation } = await nova0.post("/operations/unpack-image", { image_id: id, file_name: file.name, name_after_tag: !tag, delete_on_failure: true });
      reportEnd(operation, ([added, ...others]) => {
        toast(t("{name} was uploaded.", added));
        holding(async () => {
          for (const other of others) await one(file, other.name);
        });
      });
    });
  })();
  holding(async () => {
    for (const file of files) await one(file);
  });
}

async function addByAddress() {
  const title = t("Import from URL");
  if (!(await image.get("/info/import"))["import-methods"].value.includes("web-download")) {
    return ask({ title, text: t("Image downloads are disabled. An administrator can allow sites with the [image] download_hosts option. You can use `nova0 image add URL` instead.") });
  }
  ask({
    title,
    fields: [
      { name: "uri", label: t("URL"), type: "url", placeholder: "https://" },
      { name: "name", label: t("Name") },
      { name: "format", label: t("Format"), options: FORMATS.filter((disk_format) => canRun({ disk_format })).map((one) => [one, one]) },
    ],
    run: ({ uri, name, format }) => add(name, format, (id) => image.post(`/images/${id}/import`, { method: { name: "web-download", uri } })),
  });
}

function addDistribution(distributions, images) {
  const releases = distributions.flatMap((distribution) => distribution.versions.map((version) => ({ distribution, version })));
  ask({
    title: t("Add a distribution"),
    text: t("The controller downloads the official cloud image and verifies its checksum."),
    fields: [{ name: "release", label: t("Distribution"), options: releases.map(({ distribution, version }, at) => [at, `${distribution.title} ${version}`]) }],
    confirm: t("Download"),
    run: ({ release }) => startDownload(releases[release], images).then(({ operation }) => reportEnd(operation, t("{name} was downloaded.", { name: operation.subject }))),
  });
}

/** Shows the running imports, whichever client started them. */
function Imports() {
  return useOperations("import-image").map((one) => html`<div class="operation" key=${one.id}>
    ${one.total ? html`<${Meter} label=${one.subject} used=${one.done} limit=${one.total} show=${bytes} isProgress />` : html`<p>${one.subject}: ${bytes(one.done)}</p>`}
    <div class="buttons"><button onClick=${attempt(() => nova0.post(`/operations/${one.id}/cancel`))}>${t("Cancel")}</button></div>
  </div>`);
}

/** Names the server whose disk the image contains, if there is one. */
function originOf({ instance_uuid: id, image_type: type, owner }) {
  const name = id && (servers.value.data?.find((one) => one.id === id && one.tenant_id === owner)?.name ?? id);
  return id && (type === "backup" ? t("Backup of {name}", { name }) : t("Snapshot of {name}", { name }));
}

const kindOf = (one) => one.status === "active" && (one.disk_format === "iso" ? t("Installer ISO") : kindLabel(imageKind(one)));

function remove(one) {
  ask({ title: t("Delete this image?"), text: [marked(one), originOf(one)].filter(Boolean).join(" · "), confirm: t("Delete"), danger: true, run: () => image.delete(`/images/${one.id}`) });
}

function edit(one) {
  const visibilities = new Set(["private", "shared", "community", may("admin") ? "public" : one.visibility]);
  const patch = { "Content-Type": "application/openstack-images-v2.1-json-patch" };
  ask({
    title: t("Edit"),
    fields: [
      { name: "name", label: t("Name"), initial: one.name },
      { name: "visibility", label: t("Visibility"), options: [...visibilities].map((word) => [word, word]), initial: one.visibility },
    ],
    confirm: t("Save"),
    run(values) {
      const changed = Object.entries(values).filter(([key, value]) => value !== one[key]);
      return image.patch(`/images/${one.id}`, changed.map(([key, value]) => ({ op: "replace", path: `/${key}`, value })), patch);
    },
  });
}

async function whyFailed(one) {
  const { tasks } = await image.get(`/images/${one.id}/tasks`);
  ask({ title: nameOf(one), text: tasks.filter((task) => task.message).map((task) => html`<p>${task.message}</p>`) });
}

export default function Images() {
  useDrivers();
  servers.use();
  const state = useData(["images"], async () => byName((await image.list("/images", "images", { limit: 1000 })).filter(isDisk)));
  const failed = (one) => one.status === "queued" && one.os_glance_failed_import;
  const lacksHost = (one) => one.status === "active" && !canRun(one);
  const distributions = useData([], listDistributions).data ?? [];
  const mayChange = (one) => may("admin") || isOwn(one);
  const columns = [
    { title: t("Name"), class: "main", text: marked, cell: (one) => html`${marked(one)}<small class="narrow">${originOf(one) || kindOf(one)}</small>${one.img_unpack_warning && html`<small lang="en">${one.img_unpack_warning}</small>`}` },
    { title: t("Status"), cell: (one) => (failed(one) ? html`<${Badge} tone="bad">${t("failed")}<//>` : lacksHost(one) ? html`<${Badge} tone="idle">${t("No host")}<//>` : statusBadge(one)) },
    { title: t("Kind"), class: "wide", cell: (one) => [kindOf(one), originOf(one)].filter(Boolean).join(" · ") },
    { title: t("Format"), class: "wide", cell: (one) => one.disk_format },
    { title: t("Size"), class: "wide", cell: (one) => bytes(one.size), order: (one) => one.size },
    { title: t("Visibility"), class: "wide", cell: (one) => one.visibility },
    timeColumn(t("Created"), (one) => one.created_at, "wider"),
    may("member") && buttonsColumn((one) => [
      one.status === "active" && canRun(one) && [one.disk_format === "iso" ? t("Install") : t("Launch"), () => (location.hash = `#/launch/${one.id}`)],
      mayChange(one) && failed(one) && [t("Why?"), attempt(() => whyFailed(one))],
      mayChange(one) && [t("Edit"), () => edit(one)],
      mayChange(one) && [t("Delete"), () => remove(one), "destructive"],
    ]),
  ];
  const actions = may("member") && html`<button onClick=${attempt(addByAddress)}>${t("Import from URL")}</button>
    ${runsOci() && html`<button onClick=${attempt(showRegistries)}>${t("Registries")}</button>
      <button onClick=${attempt(() => ifPullsAllowed(pullImage))}>${t("Pull an OCI image")}</button>`}
    ${distributions.length > 0 && html`<button class="primary" onClick=${() => addDistribution(distributions, state.data ?? [])}>${t("Add a distribution")}</button>`}`;
  const empty = { icon: "images", title: t("No images yet."), text: t("An image is the disk that a new server starts from. Add a distribution, or upload a file.") };
  return html`<${Screen} title=${t("Images")} actions=${actions} same=${SAME}>
    ${may("member") && html`<${Drop} text=${t("Drop a disk, an ISO, an OVA or a container archive here, or")} upload=${upload} /><${Imports} />`}
    ${loaded(state, (rows) => html`<${Table} label=${t("Images")} columns=${columns} rows=${rows} empty=${empty} />`)}
  <//>`;
}
