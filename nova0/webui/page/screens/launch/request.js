// Turns the user's choices into a server. The defaults are those of `nova0 launch`.
import { compute, may, network, nova0, volume } from "../../api.js";
import { FieldError, toast } from "../../dialog.js";
import { base64, byName, EXPIRES_AT, expiry, nameOf, quoted } from "../../format.js";
import { t } from "../../language.js";
import { bootableImages, bySize, flavorOfSize, hasReplicatedStorage, isOwn, MOUNT, mountProperties, startProperties } from "../server/choices.js";
import { canRun, CONTAINER, hasHosts, imageKind, imageSupports, INSTANT, INSTANT_PROPERTY, isEnabled, modeOf, mountsVolumes, OCI, readDrivers, REPLICATED_PROPERTY, runsOci, VM } from "../server/drivers.js";
import { featureOf, isFree, listShares, mayBeReadOnly } from "../shares.js";
import { isShareable } from "../volumes.js";
import { download, imageOf, listDistributions, shortName } from "./distributions.js";
import { LAUNCH_CLASS } from "./for_class.js";
import { ociSettings } from "./oci.js";
import { changedSettings, launchOptions, NEW_OPTIONS } from "./program_options.js";

export const CUSTOM = "custom";
export const NEW_VOLUME = "new-volume"; // This tag stands for the volume that is created with the server.
const MAX_USER_DATA = 49_149; // The API accepts 65,535 bytes after base64 encoding.
const LARGE_IMAGE_BYTES = 32 * 1024 ** 2; // A larger OCI image gets the default size of a distribution.
const NOT_DOWNLOADED = { min_ram: 512, min_disk: 10 }; // These values suit every known distribution.

export async function readChoices(imageId) {
  const [images, distributions, flavors, networks, { keypairs }, { lan }, volumes, shares, profiles, canReplicate] = await Promise.all([
    bootableImages(imageId),
    listDistributions(),
    compute.list("/flavors/detail", "flavors"),
    network.list("/networks", "networks"),
    compute.get("/os-keypairs"),
    nova0.get("/lan"),
    volume.list("/volumes/detail", "volumes"),
    listShares(),
    nova0.list("/profiles", "profiles"),
    hasReplicatedStorage(),
    readDrivers(),
  ]);
  const users = volumes.some((one) => one.status === "in-use") ? await compute.list("/servers/detail", "servers") : [];
  return {
    images: images.filter(canRun),
    distributions: canRun({ disk_format: "qcow2" }) ? distributions : [],
    lan,
    flavors: bySize(flavors.filter((one) => !one.id.startsWith("custom-"))),
    networks: networks.filter((one) => !one["router:external"] && one.id !== lan?.network_id && (isOwn(one) || one.shared || !may("admin"))),
    keys: keypairs.map((one) => one.keypair.name),
    volumes: byName(volumes.filter((one) => one.status === "available" || isShareable(one, users))),
    shares: shares.filter(isOwn),
    profiles,
    canReplicate,
  };
}

/** Returns the choices that are the same for all students. Each server gets its student's network and SSH key. */
export const choicesForClass = (data, className) => ({ ...data, className, lan: null, networks: [], keys: [], volumes: [], shares: [] });

export const isIso = (image) => image?.disk_format === "iso";
export const minDisk = (image) => Math.max(image.min_disk, isIso(image) ? 1 : Math.ceil((image.virtual_size ?? 0) / 1024 ** 3));
const canHaveItsDisks = (flavor, image) => imageSupports(image, "swap_and_ephemeral_disks") || !(flavor.swap || flavor["OS-FLV-EXT-DATA:ephemeral"]);

/** Returns the default flavor of an OCI image, by the rules of `choose_flavor` in the command line. */
function flavorForLayers(image, all, fitting) {
  const usual = all.find((one) => fits(one, { ...image, min_disk: 0 }) && (image.size < LARGE_IMAGE_BYTES || (one.ram >= 512 && one.disk > 0)));
  if (!image.min_disk || fitting.includes(usual)) return usual;
  const spacious = fitting.filter((one) => one.disk >= 2 * image.min_disk);
  return (spacious.length ? spacious : fitting).find((one) => one.ram >= 2048) ?? spacious[0];
}

export const fits = (flavor, image, onVolume) => flavor.ram >= image.min_ram && canHaveItsDisks(flavor, image) && (flavor.disk >= minDisk(image) || (!isIso(image) && (onVolume || !flavor.disk)));

function freeName(text, servers) {
  const stem = text.toLowerCase().match(/[a-z0-9]+/)?.[0] ?? "server";
  const taken = new Set(servers.map((one) => one.name));
  for (let number = 1; ; number++) if (!taken.has(`${stem}-${number}`)) return `${stem}-${number}`;
}

/** Returns {image} or {release, image}, where a release has no image until it is downloaded. */
function sourceOf({ images, distributions }, chosen) {
  if (chosen.image) return { image: images.find((one) => one.id === chosen.image) };
  const trusted = images.filter((one) => isOwn(one) || one.visibility === "public");
  const usual = trusted.find((one) => !isIso(one) && !one.instance_uuid) ?? trusted[0];
  const distribution = distributions.find((one) => one.name === chosen.distribution) ?? (usual ? null : distributions[0]);
  if (!distribution) return { image: usual };
  const release = { distribution, version: distribution.versions.find((one) => one === chosen.version) ?? distribution.versions[0] };
  return { release, image: imageOf(release, images) };
}

/** Returns the release that an image was downloaded as, so that it appears as its distribution's tile. */
export const releaseOf = (image, distributions) =>
  distributions.flatMap((distribution) => distribution.versions.map((version) => ({ distribution, version }))).find((one) => imageOf(one, [image]));

const isOfKind = (image, kind) => (kind === INSTANT ? modeOf(image) === VM && image.nova0_instant_protocol === "1" : imageKind(image) === kind);

/** Returns the kinds of server that the cloud can run, the chosen kind, and the images and distributions for it. */
function kindsOf(data, chosen) {
  const isOffered = (kind) => data.images.some((one) => isOfKind(one, kind)) || (kind === OCI ? runsOci() : kind !== INSTANT && hasHosts(kind));
  const kinds = [...new Set([VM, CONTAINER, OCI, INSTANT, ...data.images.map(modeOf)])].filter(isOffered);
  const { image } = sourceOf(data, chosen);
  const kind = chosen.kind ?? (isEnabled(image?.nova0_instant) && isOfKind(image, INSTANT) ? INSTANT : imageKind(image));
  return { kinds, kind, sources: { images: data.images.filter((one) => isOfKind(one, kind)), distributions: kind === VM ? data.distributions : [] } };
}

/** Returns the user's choices, completed with defaults. Another project's image or network is never a default. */
export function withDefaults(data, chosen, servers) {
  const { kinds, kind, sources } = kindsOf(data, chosen);
  const { image, release = image && releaseOf(image, sources.distributions) } = sourceOf(sources, chosen);
  const needs = image ?? { ...NOT_DOWNLOADED, hw_vm_mode: kind === OCI ? CONTAINER : kind };
  const isSpare = kind === INSTANT && Boolean(chosen.isSpare);
  if (isSpare) chosen = { ...chosen, lan: false, key: "", userData: "", hours: "", startOrder: "", startDelay: "" };
  if (kind === OCI) chosen = { ...chosen, key: "", userData: "" };
  const { userData = "", hours = "", startOrder = "", startDelay = "", env = "", command = "", restart = "no" } = chosen;
  const isContainer = modeOf(needs) === CONTAINER;
  const offeredShares = data.shares.filter((one) => kind !== INSTANT && isFree(one) && imageSupports(needs, featureOf(one)));
  const shares = offeredShares.flatMap((share) => (chosen.shares ?? []).filter(({ id }) => id === share.id)
    .map(({ path, readOnly }) => ({ ...share, path: isContainer ? path : "", readOnly: readOnly && mayBeReadOnly(share) })));
  const hasVolumes = kind !== INSTANT && imageSupports(needs, "volumes");
  const canReplicate = data.canReplicate && hasVolumes && !isIso(image);
  const replicated = Boolean(chosen.replicated) && canReplicate;
  const canBootFromVolume = hasVolumes && !isIso(image) && !isContainer && !replicated; // A root file system is not a disk.
  const onVolume = Boolean(chosen.onVolume) && canBootFromVolume;
  const fitting = data.flavors.filter((one) => fits(one, needs, onVolume));
  const isLarge = release || (kind === OCI && image?.size >= LARGE_IMAGE_BYTES);
  const roomy = isIso(image) ? (one) => one.ram >= 2048 && one.disk >= 10 : (one) => !isLarge || (one.ram >= 512 && one.disk > needs.min_disk);
  const preferred = kind === OCI && image?.container_format === "docker" ? flavorForLayers(image, data.flavors, fitting) : fitting.find(roomy);
  const flavor = fitting.find((one) => one.id === chosen.flavor) ?? preferred ?? fitting[0];
  const isCustom = chosen.flavor === CUSTOM || !flavor;
  const base = flavor ?? { vcpus: 1, ram: Math.max(needs.min_ram, 512), disk: Math.max(minDisk(needs), 10) };
  const own = data.networks.filter(isOwn);
  return {
    kinds,
    kind,
    sources,
    isSpare,
    hasVolumes,
    canBootFromVolume,
    canReplicate,
    replicated,
    isContainer,
    hasMountPaths: mountsVolumes(modeOf(needs)),
    offeredShares,
    shares,
    userData,
    hours,
    startOrder,
    startDelay,
    env,
    command,
    restart,
    program: { ...NEW_OPTIONS, ...chosen.program },
    image,
    release,
    needs,
    flavor: isCustom ? null : flavor,
    size: isCustom ? { vcpus: chosen.vcpus ?? base.vcpus, ram: chosen.ram ?? base.ram, disk: chosen.disk ?? base.disk } : flavor,
    name: chosen.name || data.className || freeName(release?.distribution.name ?? (image ? nameOf(image).split("/").at(kind === OCI ? -1 : 0) : ""), servers),
    lan: chosen.lan ? data.lan : null,
    networkId: chosen.lan && data.lan?.dhcp ? data.lan.network_id : (chosen.network ?? (own.find((one) => one.name === "private") ?? own[0])?.id ?? "auto"),
    rootGib: onVolume ? (chosen.rootGib ?? Math.max(10, minDisk(needs))) : null,
    key: chosen.key ?? (data.keys.includes("nova0") ? "nova0" : (data.keys[0] ?? "")),
    volumeIds: (chosen.volumeIds ?? []).filter((id) => hasVolumes && data.volumes.some((one) => one.id === id && (isContainer || one.status === "available"))),
  };
}

/** Returns the value of INSTANT_PROPERTY, if the server needs one. */
const instantValue = ({ kind, isSpare, image }) => (isSpare ? "spare" : kind === INSTANT ? "true" : isEnabled(image?.nova0_instant) ? "false" : "");
const isNetworkId = (value) => !["auto", "none"].includes(value);
const rootVolume = (imageId, gib) => ({ boot_index: 0, source_type: "image", uuid: imageId, destination_type: "volume", volume_size: Number(gib) });
const shareHint = ({ name, path, readOnly }) => [name, path, readOnly && "ro"].filter(Boolean).join(":");
export const previewUserData = (text) => nova0.post("/user-data/preview", { user_data: base64(text) });

/** Throws FieldError for a choice that the API would refuse only after a download or after the server exists. */
function check({ lan, networkId, volumeIds }, count, userData) {
  if (userData.length > MAX_USER_DATA) throw new FieldError("user_data", t("User data can have at most 47 KiB."));
  if (count > 1 && volumeIds.length) throw new FieldError("count", t("An existing volume can be attached to only one server."));
  if (lan && networkId === "none") throw new FieldError("network", t("A server needs a network to get a LAN address."));
  if (lan?.free != null && lan.free < count) throw new Error(t("The LAN has too few free addresses. An administrator can extend its range."));
}

/** Creates the servers and returns their IDs. If one of them cannot get its LAN address, they are all deleted. For a class, it only starts the operation. */
export async function launch(data, values, form, reportDownload) {
  const { release, name, networkId, key, rootGib, volumeIds } = values;
  const settings = values.kind === OCI && (values.settings ?? { ...(await ociSettings(values, form.envFile)), ...changedSettings(values.program, NEW_OPTIONS) });
  const [count, userData] = [Number(form.count ?? 1), settings ? JSON.stringify(settings) : values.userData];
  check(values, count, new TextEncoder().encode(userData));
  const prepared = values.userData ? await previewUserData(userData) : { user_data: base64(userData), warnings: [] };
  const flavor = values.flavor ?? (await flavorOfSize(values.size));
  const image = values.image ?? (await download(release, data.images, reportDownload));
  const disks = [
    ...volumeIds.map((uuid) => ({ source_type: "volume", uuid })),
    ...(form.volumeGib ? [{ source_type: "blank", volume_size: Number(form.volumeGib) }] : []),
  ].map((one) => ({ ...one, destination_type: "volume", boot_index: -1 }));
  const metadata = startProperties(values);
  for (const disk of disks) {
    const tag = disk.uuid ?? NEW_VOLUME;
    if (data.volumes.some((one) => one.id === tag && one.status === "in-use")) disk.tag = tag; // This asks to join its containers.
    if (!form[MOUNT + tag]) continue;
    disk.tag = tag;
    Object.assign(metadata, mountProperties(tag, form[MOUNT + tag]));
  }
  if (rootGib !== null) disks.unshift(rootVolume(image.id, rootGib));
  const server = { name, metadata, imageRef: rootGib === null ? image.id : "", flavorRef: flavor.id, networks: isNetworkId(networkId) ? [{ uuid: networkId }] : networkId };
  if (disks.length) server.block_device_mapping_v2 = disks;
  if (values.hostname) server.hostname = values.hostname;
  if (values.host) server.availability_zone = `nova:${values.host}`;
  if (key) server.key_name = key;
  if (userData) server.user_data = prepared.user_data;
  if (count > 1) Object.assign(server, { min_count: count, max_count: count, return_reservation_id: true });
  if (form.hours) metadata[EXPIRES_AT] = expiry(new Date(Date.now() + form.hours * 3600e3));
  if (instantValue(values)) metadata[INSTANT_PROPERTY] = instantValue(values);
  if (values.replicated) metadata[REPLICATED_PROPERTY] = "true";
  if (data.className) await nova0.post(`/operations/${LAUNCH_CLASS}`, { class: data.className, server });
  const ids = data.className ? [] : await createServers(server, values, count);
  if (prepared.warnings.length) toast(`${name}: ${prepared.warnings.join("\n")}`, true);
  return ids;
}

async function createServers(server, { shares, lan }, count) {
  const hints = shares.length ? { share: shares.map(shareHint) } : undefined;
  const created = await compute.post("/servers", { server, "os:scheduler_hints": hints });
  const ids = (count > 1 ? await compute.list("/servers", "servers", created) : [created.server]).map((one) => one.id);
  try {
    for (const id of lan ? ids : []) await connectToLan(id);
  } catch (error) {
    for (const id of ids) await compute.delete(`/servers/${id}`);
    throw error;
  }
  return ids;
}

/** A server whose build has already failed is kept, because its page explains the failure. */
async function connectToLan(id) {
  await nova0.post(`/servers/${id}/lan`).catch(async (error) => {
    if ((await compute.get(`/servers/${id}`)).server.status !== "ERROR") throw error;
  });
}

/** Returns a duration for --expires, which takes a whole number of up to five digits. */
const durationOf = (hours) => (hours % 1 && hours < 1000 ? `${Math.round(hours * 60)}m` : `${Math.min(Math.round(hours), 99_999)}h`);

/** Returns the options of `nova0 launch` for the expiry, the shares, replication, the start order and an OCI container, whose variables are in a file. */
export function extraOptions({ kind, hours, shares, replicated, startOrder, startDelay, env, command, restart }) {
  const all = { expires: hours && durationOf(hours), share: shares.map(shareHint), replicated, "start-order": startOrder, "start-delay": startDelay };
  if (kind === OCI) Object.assign(all, { "env-file": env && "app.env", command, restart });
  return Object.fromEntries(Object.entries(all).filter(([, value]) => value === true || value.length));
}

export const optionWords = (options) =>
  Object.entries(options).flatMap(([name, value]) => [value].flat().map((one) => (one === true ? `--${name}` : `--${name}=${quoted(one)}`)));

const sizeWords = (flavor, { vcpus, ram, disk }) => (flavor ? `--flavor ${quoted(flavor.id)}` : `--cpus ${Number(vcpus)} --memory ${Number(ram)}M --disk ${Number(disk)}G`);

/** Returns the equivalent commands for the image, size, network and key. The nova0 command also has `extraOptions`. */
export function commands(values, images) {
  const { image, release, flavor, size, name, networkId, key, rootGib, lan, kind, isSpare } = values;
  const login = isSpare ? "--spare" : kind !== OCI && `--key ${quoted(key || "none")}`;
  const more = [login, ...optionWords({ ...extraOptions(values), ...(kind === OCI && launchOptions(values.program)) })].filter(Boolean).join(" ");
  const instant = instantValue({ kind, isSpare, image });
  const properties = { ...(instant && { [INSTANT_PROPERTY]: instant }), ...(values.replicated && { [REPLICATED_PROPERTY]: "true" }) };
  const [imageId, flavorId, isNamed] = [image?.id ?? (release ? shortName(release, images) : "IMAGE"), flavor?.id ?? "FLAVOR", isNetworkId(networkId)];
  const nic = isNamed ? `--network ${networkId}` : `--nic ${networkId}`;
  const text = JSON.stringify;
  return {
    openstack: [`openstack server create --image ${imageId}${rootGib ? ` --boot-from-volume ${rootGib}` : ""} \\\n  --flavor ${quoted(flavorId)} ${nic}${Object.entries(properties).map((one) => ` --property ${one.join("=")}`).join("")}${key && ` --key-name ${quoted(key)}`} \\\n  ${quoted(name)}`],
    nova0: rootGib ? ["# For nova0 launch, use a flavor with nova0:root_on_volume=true"] : [`nova0 launch ${sizeWords(flavor, size)} ${more}${instant === "true" ? " --instant" : ""}${lan ? " --lan" : ""} \\\n  ${networkId === "auto" ? "" : `--network ${networkId} \\\n  `}${imageId} ${quoted(name)}`],
    python: [
      "cloud.compute.create_server(",
      `    name=${text(name)}, flavor_id=${text(flavorId)},${key && ` key_name=${text(key)},`}`,
      rootGib ? `    block_device_mapping=[${text(rootVolume(imageId, rootGib))}],` : `    image_id="${imageId}",`,
      `    networks=${isNamed ? `[{"uuid": "${networkId}"}]` : text(networkId)},`,
      ...(Object.keys(properties).length ? [`    metadata=${text(properties)},`] : []),
      ")",
    ],
  };
}

/** Returns the equivalent commands of a launch for a class, with only the image and the size. */
export function classCommands({ image, release, flavor, size, name }, { className, images }) {
  const imageId = image?.id ?? (release ? shortName(release, images) : "IMAGE");
  const body = { class: className, server: { name, imageRef: imageId, flavorRef: flavor?.id ?? "FLAVOR" } };
  const scope = "# This has the image and the size, but not the form's other choices, such as a new volume.";
  return {
    nova0: [scope, `nova0 class launch ${sizeWords(flavor, size)} ${quoted(className)} ${imageId} ${quoted(name)}`],
    python: [scope, `print(cloud.session.post(cloud.compute.get_endpoint().split("/v2")[0] + "/nova0/v1/operations/${LAUNCH_CLASS}", json=${JSON.stringify(body)}).json())`],
  };
}
