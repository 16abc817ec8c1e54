// The distributions that the controller downloads on first use. A release is {distribution, version}.
import { image, nova0 } from "../../api.js";
import { t } from "../../language.js";
import { operationEnded } from "../../live.js";
import { isOwn } from "../server/choices.js";

const FIRST = ["debian", "ubuntu", "fedora"];

export async function listDistributions() {
  const rank = ({ name }) => (FIRST.includes(name) ? FIRST.indexOf(name) : FIRST.length);
  return (await nova0.list("/distributions", "distributions")).sort((a, b) => rank(a) - rank(b));
}

/** Returns the names under which `nova0 launch` finds a release. */
const namesOf = ({ distribution: { name, versions }, version }) => [...(version === versions[0] ? [name] : []), `${name}/${version}`];

/** Returns the downloaded image of a release. An image that another project shares is never trusted to be one. */
export const imageOf = (release, images) => images.find((one) =>
  (isOwn(one) || one.visibility === "public") && !one.instance_uuid && one.os_version === release.version && namesOf(release).includes(one.name));

/** Returns the name that a release has in the cloud, or will get when it is downloaded. */
export const shortName = (release, images) =>
  imageOf(release, images)?.name ?? namesOf(release).find((name) => !images.some((one) => one.name === name)) ?? namesOf(release).at(-1);

export const startDownload = (release, images) => nova0.post("/operations/import-distribution", { name: shortName(release, images) });

/** Downloads a release, or joins a download that is already running, and returns its image. `report` gets the operation. */
export async function download(release, images, report) {
  const importing = imageOf(release, await image.list("/images", "images", { status: "importing" }));
  const running = importing && (await nova0.list("/operations", "operations", { running: true })).find((one) => one.subject === importing.name);
  const { image_id: id, operation } = running ? { image_id: importing.id, operation: running } : await startDownload(release, images);
  const { status, error } = await operationEnded(operation.id, report);
  if (status !== "done") throw new Error(error ?? t("The download was cancelled."));
  return image.get(`/images/${id}`);
}
