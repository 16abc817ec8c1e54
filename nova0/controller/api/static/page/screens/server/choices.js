// The images that a server can be made from, as the forms offer them.
import { image, may, session } from "../../api.js";
import { byName, nameOf } from "../../format.js";
import { t } from "../../language.js";

export const isDisk = (one) => !["aki", "ari"].includes(one.disk_format);
export const isOwn = (one) => (one.owner ?? one.project_id) === session.value?.project.id;

export async function bootableImages() {
  const active = await image.list("/images", "images", { status: "active", limit: 1000 });
  return byName(active.filter((one) => isDisk(one) && (!may("admin") || isOwn(one) || one.visibility !== "private")));
}

export const imageOptions = (images) =>
  images.map((one) => [one.id, one.disk_format === "iso" ? t("{name} (ISO, to install from)", { name: nameOf(one) }) : nameOf(one)]);
