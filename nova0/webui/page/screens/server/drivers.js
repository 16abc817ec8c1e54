// Tells the kinds of images and servers apart, and reads what their drivers support from the hosts' declarations.
import { nova0 } from "../../api.js";
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { hostOf } from "./status.js";

export const [VM, CONTAINER, INSTANT, OCI] = ["hvm", "exe", "instant", "oci"]; // The first two are values of hw_vm_mode.
export const INSTANT_PROPERTY = "nova0:instant";
export const REPLICATED_PROPERTY = "nova0:replicated";
export const isReplicated = (server) => server.metadata?.[REPLICATED_PROPERTY] === "true";
export const hasRootVolume = (server) => !server.image || Boolean(server.image.isOnVolume);
let drivers = [];

export async function readDrivers() {
  ({ drivers } = await nova0.get("/drivers"));
}

/** A screen that uses the functions below calls this hook, which renders it again when the drivers are known. */
export const useDrivers = () => useData([], readDrivers);

export function modeOf(image) {
  const mode = image?.hw_vm_mode?.trim().toLowerCase() || (image?.disk_format === "root-tar" ? CONTAINER : VM);
  return ["hv", "baremetal"].includes(mode) ? VM : mode;
}

export const serverMode = (server) => modeOf(server.image?.properties);
export const imageKind = (image) => (image?.img_oci_config === undefined ? modeOf(image) : OCI);
export const isOci = (server) => imageKind(server.image?.properties) === OCI;
export const isEnabled = (value) => !["", "no", "false", "0", "off"].includes((value ?? "").trim().toLowerCase());
export const kindLabel = (kind) => ({ [VM]: t("Virtual machine"), [CONTAINER]: t("Container"), [INSTANT]: t("Instant"), [OCI]: t("OCI container"), uml: "User-Mode Linux" })[kind] ?? kind;
export const isSpare = (server) => server.metadata?.[INSTANT_PROPERTY] === "spare" && server.status === "SHUTOFF" && !server["OS-SRV-USG:launched_at"];

export function serverKind(server) {
  if (serverMode(server) !== VM) return kindLabel(imageKind(server.image.properties));
  return isSpare(server) ? t("Spare") : kindLabel(isEnabled(server.metadata?.[INSTANT_PROPERTY]) ? INSTANT : VM);
}

const serving = (mode) => drivers.filter((one) => [mode, ""].includes(one.vm_mode));
const reading = (image) => serving(modeOf(image)).filter((one) => !one.vm_mode || !image.disk_format || one.formats.includes(image.disk_format));
// If no host has declared a driver, the web UI offers everything and the API decides.
const offers = (some, feature) => !some.length || some.some((one) => (feature === "volumes" ? one.volume_kind !== "none" : one.operations.includes(feature)));

export const hasHosts = (mode) => drivers.some((one) => (one.vm_mode || VM) === mode);
export const canRun = (image) => !drivers.length || (reading(image).length > 0 && (imageKind(image) !== OCI || runsOci()));
export const runsOci = () => drivers.some((one) => one.vm_mode === CONTAINER && one.operations.includes("oci_images"));
/** Returns whether the host mounts the volumes of such servers, so that the user can choose a path. */
export const mountsVolumes = (mode) => serving(mode).some((one) => one.volume_kind === "mount");

/** A feature is "volumes", or the name of an operation in nova0/objects/capabilities.py. */
export const imageSupports = (image, feature) => offers(reading(image), feature);

/** Only an administrator sees a server's host. For other users, every driver for this kind of server counts. */
export const supports = (server, feature) =>
  offers(serving(serverMode(server)).filter((one) => !one.hosts || !hostOf(server) || one.hosts.includes(hostOf(server))), feature);
