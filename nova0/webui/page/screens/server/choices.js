// The images that a server can be made from, as the forms offer them.
import { image, may, session, unlessGone } from "../../api.js";
import { byName, nameOf } from "../../format.js";
import { t } from "../../language.js";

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

export const imageOptions = (images) =>
  images.map((one) => [one.id, one.disk_format === "iso" ? t("{name} (installer ISO)", { name: marked(one) }) : marked(one)]);
