// The images and sizes that the forms offer for a server.
import { image, may, nova0, session, unlessGone, volume } from "../../api.js";
import { FieldError } from "../../dialog.js";
import { byName, nameOf, time } from "../../format.js";
import { t } from "../../language.js";

export const [START_ORDER, START_DELAY] = ["nova0:start_order", "nova0:start_delay"];
export const MOUNT = "nova0:mount:"; // The tag of a volume's attachment follows.
const NO_COPY = "nova0:nocopy:";
export const READ_ONLY = "nova0:read_only:";

export const isDisk = (one) => !["aki", "ari"].includes(one.disk_format);
export const isOwn = (one) => (one.owner ?? one.project_id) === session.value?.project.id;

/** Anybody may give an image or a network the name of another. */
export const marked = (one) => (isOwn(one) || one.visibility === "public" ? nameOf(one) : t("{name} (from another project)", { name: nameOf(one) }));

/** Those that are listed, and the one that is `meant` if it can be had. */
export async function bootableImages(meant = "") {
  const active = await image.list("/images", "images", { status: "active", limit: 1000 });
  const offered = active.filter((one) => !may("admin") || isOwn(one) || one.visibility !== "private");
  if (/^[0-9a-f-]{36}$/.test(meant) && !offered.some((one) => one.id === meant)) offered.push(await image.get(`/images/${meant}`).catch(unlessGone));
  return byName(offered.filter((one) => one?.status === "active" && isDisk(one)));
}

export const shortDigest = (digest) => digest?.replace("sha256:", "").slice(0, 12);
/** Returns the date and the digest of an OCI image, because each pull of a tag has the same name. */
export const versionOf = (one) => one.img_oci_config && [time(one.created_at), shortDigest(one.img_oci_digest)].filter(Boolean).join(" · ");

export const imageOptions = (images) =>
  images.map((one) => [one.id, one.disk_format === "iso" ? t("{name} (installer ISO)", { name: marked(one) }) : [marked(one), versionOf(one)].filter(Boolean).join(" · ")]);

/** Returns the fields of a server size. The values are in vCPUs, MiB and GiB. */
export function sizeFields(initial, minimum = {}) {
  const labels = { vcpus: t("vCPUs"), ram: t("Memory (MiB)"), disk: t("Disk (GiB)") };
  return Object.entries(labels).map(([name, label]) => ({ name, label, type: "number", min: minimum[name] ?? 1, max: 2 ** 31 - 1, initial: initial[name] }));
}

/** Returns the server properties for the mount point PATH[:OPTIONS] of the attachment that has a tag. The API refuses the options that are left in the path. */
export function mountProperties(tag, text) {
  const [, path = text, options = ""] = /^(.*?):((?:ro|rw|z|Z|nocopy|cached|delegated|consistent|r?private)(?:[:,](?!$)|$))+$/.exec(text) ?? [];
  const given = options ? text.slice(path.length).split(/[:,]/) : [];
  if (given.includes("ro") && given.includes("rw")) return { [MOUNT + tag]: text };
  return { [MOUNT + tag]: path, ...(given.includes("nocopy") && { [NO_COPY + tag]: "true" }), ...(given.includes("ro") && { [READ_ONLY + tag]: "true" }) };
}

/** Returns a flavor of this size, which the cloud creates if necessary. */
export async function flavorOfSize({ vcpus, ram, disk }) {
  const flavor = { vcpus: Number(vcpus), ram: Number(ram), disk: Number(disk) };
  try {
    return (await nova0.post("/custom-flavors", { flavor })).flavor;
  } catch (error) {
    const [field] = Object.entries({ vcpus: /\bcores\b/, ram: /\bram\b/, disk: /custom disk/ }).find(([, words]) => words.test(error.message)) ?? [];
    throw field ? new FieldError(field, error.message) : error;
  }
}

export const bySize = (flavors) => flavors.toSorted((a, b) => a.ram - b.ram || a.disk - b.disk || a.vcpus - b.vcpus);

export const startFields = (metadata = {}) => [
  { name: "startOrder", label: t("Start order"), max: 9999, initial: metadata[START_ORDER], hint: t("After a host reboots, the lowest number starts first, and servers without one start last.") },
  { name: "startDelay", label: t("Start delay (seconds)"), max: 300, initial: metadata[START_DELAY], hint: t("The project's next server on that host starts this much later.") },
].map((one) => ({ ...one, type: "number", min: 0, optional: true }));

/** Returns the server properties for the values of `startFields`. An empty field gives undefined, which JSON omits. */
export const startProperties = ({ startOrder, startDelay }) => ({ [START_ORDER]: startOrder || undefined, [START_DELAY]: startDelay || undefined });

export const REPLICATED_TYPE = "replicated";
export const hasReplicatedStorage = async () =>
  (await volume.list("/types", "volume_types")).some((one) => one.name === REPLICATED_TYPE && /true/i.test(one.extra_specs?.replication_enabled ?? ""));
