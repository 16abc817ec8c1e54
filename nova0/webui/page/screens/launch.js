// One form whose defaults give a server: they are those of `nova0 launch`.
import { compute, may, network, nova0 } from "../api.js";
import { Field, useSubmit } from "../dialog.js";
import { EXPIRES_AT, expiry, flavorSize, nameOf, quoted } from "../format.js";
import { t } from "../language.js";
import { servers, useData } from "../live.js";
import { html, useState } from "../view.js";
import { Card, loaded, Screen } from "../widgets.js";
import { bootableImages, imageOptions, isOwn, marked } from "./server/choices.js";

async function choices(imageId) {
  const [images, flavors, networks, { keypairs }] = await Promise.all([
    bootableImages(imageId),
    compute.list("/flavors/detail", "flavors"),
    network.list("/networks", "networks"),
    compute.get("/os-keypairs"),
  ]);
  return {
    images,
    flavors: flavors.toSorted((a, b) => a.ram - b.ram || a.disk - b.disk || a.vcpus - b.vcpus),
    networks: networks.filter((one) => isOwn(one) || one.shared || (!may("admin") && !one["router:external"])),
    keys: keypairs.map((one) => one.keypair.name),
  };
}

const neededGib = (image) => (image.disk_format === "iso" ? 1 : Math.ceil((image.virtual_size ?? 0) / 1024 ** 3));
const leastGib = (image) => Math.max(image.min_disk, neededGib(image));
const fits = (flavor, image, onVolume) =>
  flavor.ram >= image.min_ram && ((onVolume && image.disk_format !== "iso") || flavor.disk >= leastGib(image) || (!flavor.disk && image.disk_format !== "iso"));

function freeName(image, all) {
  const stem = nameOf(image).toLowerCase().match(/[a-z0-9]+/)?.[0] ?? "server";
  const taken = new Set(all.map((one) => one.name));
  for (let number = 1; ; number++) if (!taken.has(`${stem}-${number}`)) return `${stem}-${number}`;
}

/** What the user chose, and for the rest the defaults. No stranger's image or network is ever a default. */
function filled({ images, flavors, networks, keys }, chosen, all) {
  const trusted = images.filter((one) => isOwn(one) || one.visibility === "public");
  const usual = trusted.find((one) => one.disk_format !== "iso" && !one.instance_uuid) ?? trusted[0];
  const image = chosen.image ? images.find((one) => one.id === chosen.image) : usual;
  const fitting = image ? flavors.filter((one) => fits(one, image, chosen.onVolume)) : flavors;
  const own = networks.filter((one) => isOwn(one) && !one["router:external"]);
  const roomy = image?.disk_format === "iso" && fitting.find((one) => one.ram >= 2048 && one.disk >= 10); // for an installer
  return {
    image,
    flavor: fitting.find((one) => one.id === chosen.flavor) ?? (roomy || fitting[0]),
    name: chosen.name || (image ? freeName(image, all) : ""),
    networkId: chosen.network ?? (own.find((one) => one.name === "private") ?? own[0])?.id ?? "auto",
    rootGib: chosen.onVolume && image && image.disk_format !== "iso" ? (chosen.rootGib ?? Math.max(10, leastGib(image))) : null,
    key: chosen.key ?? (keys.includes("nova0") ? "nova0" : (keys[0] ?? "")),
  };
}

const rootVolume = (imageId, gib) => ({ boot_index: 0, source_type: "image", uuid: imageId, destination_type: "volume", volume_size: Number(gib) });

function sameAs({ image, flavor, name, networkId, key, rootGib }) {
  const [imageId, flavorId, isNamed] = [image?.id ?? "IMAGE", quoted(flavor?.id ?? "FLAVOR"), networkId.length > 4];
  const nic = isNamed ? `--network ${networkId}` : `--nic ${networkId}`;
  const text = JSON.stringify;
  return {
    openstack: [`openstack server create --image ${imageId}${rootGib ? ` --boot-from-volume ${rootGib}` : ""} \\\n  --flavor ${flavorId} ${nic}${key && ` --key-name ${quoted(key)}`} \\\n  ${quoted(name)}`],
    nova0: rootGib ? ["# For nova0 launch, use a flavor with nova0:root_on_volume=true"] : [`nova0 launch --flavor ${flavorId} --key ${quoted(key || "none")} \\\n  ${networkId === "auto" ? "" : `--network ${networkId} \\\n  `}${imageId} ${quoted(name)}`],
    python: [
      "cloud.compute.create_server(",
      `    name=${text(name)}, flavor_id=${text(flavor?.id ?? "FLAVOR")},${key && ` key_name=${text(key)},`}`,
      rootGib ? `    block_device_mapping=[${text(rootVolume(imageId, rootGib))}],` : `    image_id="${imageId}",`,
      `    networks=${isNamed ? `[{"uuid": "${networkId}"}]` : text(networkId)},`,
      ")",
    ],
  };
}

/** Why a host would be chosen: the scheduler is asked, and nothing is claimed. */
function Explanation({ image, flavor }) {
  const state = useData(["hosts"], () => nova0.post("/schedule/explain", { flavor: flavor.id, image: image.id }), [image.id, flavor.id]);
  const reasons = ({ weights }) => Object.entries(weights).filter(([, one]) => one.weighted)
    .map(([name, one]) => `${name} ${one.weighted.toFixed(2)}`).join(", ");
  return html`<${Card} title=${t("Placement preview")}>
    ${loaded(state, ({ order, filters }) => html`
      ${order.length ? html`<p class="note">${order.length > 1 ? t("{host} has the highest sum of weights.", order[0]) : t("{host} is the only host that fits.", order[0])}</p>`
        : html`<p class="problem">${t("No host meets the requirements.")}</p>`}
      <ul class="lines">
        ${order.slice(0, 5).map((one) => html`<li><b>${one.host}</b><span>${one.sum.toFixed(2)}</span><small>${reasons(one)}</small></li>`)}
        ${filters.filter((one) => one.removed.length).map((one) => html`<li>
          <span>${t("{name} excludes {hosts}", { name: one.name, hosts: one.removed.slice(0, 10).join(", ") })}</span><small>${one.lack}</small>
        </li>`)}
      </ul>`)}
  <//>`;
}

const base64 = (text) => btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(""));

function Form({ data, chosen, choose, values: { image, flavor, name, networkId, key, rootGib } }) {
  const { submit, busy, problem } = useSubmit(async ({ count, hours, user_data }) => {
    const server = { name, imageRef: image.id, flavorRef: flavor.id, networks: networkId.length > 4 ? [{ uuid: networkId }] : networkId };
    if (rootGib !== null) Object.assign(server, { imageRef: "", block_device_mapping_v2: [rootVolume(image.id, rootGib)] });
    if (key) server.key_name = key;
    if (user_data) server.user_data = base64(user_data);
    if (count > 1) server.min_count = server.max_count = Number(count);
    if (hours) server.metadata = { [EXPIRES_AT]: expiry(new Date(Date.now() + hours * 3600e3)) };
    const { id } = (await compute.post("/servers", { server })).server;
    location.hash = count > 1 ? "#/servers" : `#/servers/${id}/${image.disk_format === "iso" ? "screen" : "history"}`;
  });
  const choice = (field, label, value, options, more) =>
    html`<${Field} label=${label} value=${value} options=${options} onChange=${(event) => choose(field, event.target.value)} ...${more} />`;
  const networks = data.networks.map((one) => [one.id, marked(one)]);
  return html`<form class="card" onSubmit=${submit}>
    <${Field} label=${t("Name")} placeholder=${name} value=${chosen.name ?? ""} onInput=${(event) => choose("name", event.target.value)} optional />
    ${choice("image", t("Image"), image?.id ?? "", imageOptions(data.images), {
      hint: image?.disk_format === "iso" && t("The server starts with an empty disk and this ISO in its CD drive. Run the installer in the VNC console."),
    })}
    ${choice("flavor", t("Flavor"), flavor?.id ?? "", data.flavors.map((one) => [one.id, `${one.name}: ${flavorSize(one)}`, image && !fits(one, image, chosen.onVolume)]))}
    ${choice("network", t("Network"), networkId, [...networks, ["auto", t("Select or create automatically")], ["none", t("None")]])}
    ${choice("key", t("Key"), key, [...data.keys.map((one) => [one, one]), ["", t("None")]], {
      optional: true,
      hint: !data.keys.length && html`<a href="#/keys">${t("You need a key pair to connect with SSH.")}</a>`,
    })}
    <details>
      <summary>${t("More")}</summary>
      ${image && image.disk_format !== "iso" && html`<${Field} name="onVolume" label=${t("Root disk on a volume")} type="checkbox" checked=${Boolean(chosen.onVolume)}
        onChange=${(event) => choose("onVolume", event.target.checked)} hint=${t("The volume is kept when the server is deleted.")} />`}
      ${rootGib !== null && html`<${Field} name="rootGib" label=${t("Size (GiB)")} type="number" min=${Math.max(1, leastGib(image))} value=${rootGib}
        onInput=${(event) => choose("rootGib", event.target.value)} />`}
      <${Field} name="count" label=${t("Count")} type="number" min="1" initial="1" />
      <${Field} name="hours" label=${t("Expires after (hours)")} type="number" min="0.1" max="100000" step="any" optional
        hint=${t("An expired server is stopped, and deleted later.")} />
      <${Field} name="user_data" label=${t("User data (cloud-init)")} type="textarea" optional />
    </details>
    ${problem}<button class="primary" aria-busy=${busy}>${t("Launch")}</button>
  </form>`;
}

export default function Launch({ words: [imageId] }) {
  const state = useData(["images", "flavors", "networks", "keypairs"], () => choices(imageId));
  const all = servers.use().data ?? [];
  const [chosen, setChosen] = useState({ image: imageId });
  const choose = (field, value) => setChosen({ ...chosen, [field]: value });
  if (!may("member")) return html`<h1>${t("Launch a server")}</h1><p class="note">${t("You have read-only access to this project. Ask an administrator for the member role.")}</p>`;
  return loaded(state, (data) => {
    const values = filled(data, chosen, all);
    return html`<${Screen} title=${t("Launch a server")} same=${sameAs(values)}>
      ${data.images.length ? html`<div class="cards halves">
        <${Form} data=${data} chosen=${chosen} choose=${choose} values=${values} />
        ${may("admin") && values.image && values.flavor && html`<${Explanation} ...${values} />`}
      </div>` : html`<p class="empty"><a href="#/images">${t("There are no images yet. Add an image first.")}</a></p>`}
    <//>`;
  });
}
