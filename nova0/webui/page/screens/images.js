import { address, image, may, nova0, refusal, session, unanswered, unlessGone } from "../api.js";
import { ask, attempt, toast } from "../dialog.js";
import { bytes, byName, nameOf } from "../format.js";
import { t } from "../language.js";
import { holding, useData } from "../live.js";
import { statusBadge } from "../statuses.js";
import { buttonsColumn, Table, timeColumn } from "../table.js";
import { html, Shared, useRef, useState } from "../view.js";
import { Badge, loaded, Meter, Screen } from "../widgets.js";
import { reportEnd, useOperations } from "../workflows.js";
import { listDistributions, startDownload } from "./launch/distributions.js";
import { isDisk, isOwn, marked } from "./server/choices.js";

const SAME = {
  openstack: ["openstack image list --long", "# openstack image create --disk-format qcow2 --file FILE NAME"],
  nova0: ["nova0 image list", "# nova0 image add debian|URL|FILE"],
  python: ["for image in cloud.image.images():", "    print(image.name, image.status)", '# cloud.create_image("NAME", filename="FILE")'],
};
// [offset, bytes as Latin-1, format]; the controller looks again, and closer
const MARKS = [[0, "QFI\xfb", "qcow2"], [0, "KDMV", "vmdk"], [0, "vhdxfile", "vhdx"], [0, "conectix", "vhd"], [0x40, "\x7f\x10\xda\xbe", "vdi"], [0x8001, "CD001", "iso"]];
const PACKED = ["\x1f\x8b", "\xfd7zXZ", "PK\x03\x04", "BZh", "\x28\xb5\x2f\xfd"];
const FORMATS = ["qcow2", "raw", "iso", "vmdk", "vdi", "vhd", "vhdx"];

const uploads = new Shared([]); // {id, name, size, sent, request}: they go on while other screens are looked at
session.listen(() => uploads.value.forEach((one) => one.request.abort()));

async function formatOf(file) {
  const head = Array.from(new Uint8Array(await file.slice(0, 0x8006).arrayBuffer()), (byte) => String.fromCharCode(byte)).join("");
  if (!file.size) throw new Error(t("{name} is empty.", file));
  if (PACKED.some((mark) => head.startsWith(mark))) throw new Error(t("{name} is compressed: unpack it first.", file));
  return MARKS.find(([at, mark]) => head.startsWith(mark, at))?.[2] ?? "raw";
}

/** Whether all of it was sent. Not by fetch(), which tells nothing of its progress. */
function sendBytes(id, name, file) {
  const request = new XMLHttpRequest();
  const show = (sent) => uploads.set(uploads.value.map((one) => (one.id === id ? { ...one, sent } : one)));
  uploads.set([...uploads.value, { id, name, size: file.size, sent: 0, request }]);
  return new Promise((resolve, reject) => {
    request.open("PUT", address(`image/v2/images/${id}/file`));
    request.setRequestHeader("X-Auth-Token", session.value.token);
    request.setRequestHeader("Content-Type", "application/octet-stream");
    request.upload.onprogress = (event) => show(event.loaded);
    request.onload = () => (request.status < 300 ? resolve(true) : reject(refusal(request.status, request.responseText)));
    request.onerror = () => reject(unanswered());
    request.onabort = () => resolve(false);
    request.send(file);
  }).finally(() => uploads.set(uploads.value.filter((one) => one.id !== id)));
}

/** Makes an image and has `fill(id)` give it its bytes; where that fails or answers false, none is left. */
async function add(name, disk_format, fill) {
  const { id } = await image.post("/images", { name, disk_format, container_format: "bare" });
  const filled = fill(id);
  if ((await filled.catch(() => false)) === false) await image.delete(`/images/${id}`).catch(unlessGone);
  return filled;
}

function upload(files) {
  const one = (file) => attempt(async () => {
    const name = file.name.replace(/(?<=.)\.\w+$/, "");
    if (await add(name, await formatOf(file), (id) => sendBytes(id, name, file))) toast(t("{name} was uploaded.", { name }));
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
      { name: "format", label: t("Format"), options: FORMATS.map((one) => [one, one]) },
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

function Drop() {
  const input = useRef();
  const [isOver, setOver] = useState(false);
  const dragged = (over) => (event) => {
    event.preventDefault();
    setOver(over);
    if (event.type === "drop") upload([...event.dataTransfer.files]);
  };
  function picked(event) {
    upload([...event.target.files]);
    event.target.value = "";
  }
  return html`<div class="drop ${isOver ? "over" : ""}" onDragOver=${dragged(true)} onDragLeave=${dragged(false)} onDrop=${dragged(false)}>
      ${t("Drop a disk image or an ISO here, or")} <button onClick=${() => input.current.click()}>${t("Choose a file")}</button>
      <input type="file" multiple hidden ref=${input} onChange=${picked} />
    </div>
    ${uploads.use().map((one) => html`<div class="operation" key=${one.id}>
      <${Meter} label=${one.name} used=${one.sent} limit=${one.size} show=${bytes} isProgress />
      <div class="buttons"><button onClick=${() => one.request.abort()}>${t("Cancel")}</button></div>
    </div>`)}`;
}

/** Shows the running imports, whichever client started them. */
function Imports() {
  return useOperations("import-image").map((one) => html`<div class="operation" key=${one.id}>
    ${one.total ? html`<${Meter} label=${one.subject} used=${one.done} limit=${one.total} show=${bytes} isProgress />` : html`<p>${one.subject}: ${bytes(one.done)}</p>`}
    <div class="buttons"><button onClick=${attempt(() => nova0.post(`/operations/${one.id}/cancel`))}>${t("Cancel")}</button></div>
  </div>`);
}

function remove(one) {
  ask({ title: t("Delete this image?"), text: marked(one), confirm: t("Delete"), danger: true, run: () => image.delete(`/images/${one.id}`) });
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
  const state = useData(["images"], async () => byName((await image.list("/images", "images", { limit: 1000 })).filter(isDisk)));
  const failed = (one) => one.status === "queued" && one.os_glance_failed_import;
  const distributions = useData([], listDistributions).data ?? [];
  const mayChange = (one) => may("admin") || isOwn(one);
  const columns = [
    { title: t("Name"), class: "main", cell: marked },
    { title: t("Status"), cell: (one) => (failed(one) ? html`<${Badge} tone="bad">${t("failed")}<//>` : statusBadge(one)) },
    { title: t("Format"), class: "wide", cell: (one) => one.disk_format },
    { title: t("Size"), class: "wide", cell: (one) => bytes(one.size), order: (one) => one.size },
    { title: t("Visibility"), class: "wide", cell: (one) => one.visibility },
    timeColumn(t("Created"), (one) => one.created_at),
    may("member") && buttonsColumn((one) => [
      one.status === "active" && [one.disk_format === "iso" ? t("Install") : t("Launch"), () => (location.hash = `#/launch/${one.id}`)],
      mayChange(one) && failed(one) && [t("Why?"), attempt(() => whyFailed(one))],
      mayChange(one) && [t("Edit"), () => edit(one)],
      mayChange(one) && [t("Delete"), () => remove(one), "destructive"],
    ]),
  ];
  const actions = may("member") && html`<button onClick=${attempt(addByAddress)}>${t("Import from URL")}</button>
    ${distributions.length > 0 && html`<button class="primary" onClick=${() => addDistribution(distributions, state.data ?? [])}>${t("Add a distribution")}</button>`}`;
  const empty = { icon: "images", title: t("No images yet."), text: t("An image is the disk that a new server starts from. Add a distribution, or upload a file.") };
  return html`<${Screen} title=${t("Images")} actions=${actions} same=${SAME}>
    ${may("member") && html`<${Drop} /><${Imports} />`}
    ${loaded(state, (rows) => html`<${Table} label=${t("Images")} columns=${columns} rows=${rows} empty=${empty} />`)}
  <//>`;
}
