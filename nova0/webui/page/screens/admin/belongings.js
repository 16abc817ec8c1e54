// Giving a project what a first server needs, and taking away all that it has. Both can be repeated when cut short.
import { compute, image, network, unlessGone, volume } from "../../api.js";
import { t } from "../../language.js";
import { serverWhen, sleep } from "../../live.js";

const GONE_WITHIN_MS = 120_000;
const LOOK_MS = 300;
const RANGE = "10.80.0.0/24"; // networks may have each other's

/** A network `private`, and rules that let ssh and ping in: as `nova0 class add` does. */
export async function seedProject(project_id) {
  const [there] = await network.list("/networks", "networks", { project_id, name: "private" });
  const made = there ?? (await network.post("/networks", { network: { name: "private", project_id } })).network;
  if (!made.subnets.length) {
    await network.post("/subnets", { subnet: { network_id: made.id, name: "private-v4", ip_version: 4, cidr: RANGE, project_id } });
  }
  const [group] = await network.list("/security-groups", "security_groups", { project_id, name: "default" });
  for (const [protocol, port] of [["tcp", 22], ["icmp", null]]) {
    if (group.security_group_rules.some((one) => one.direction === "ingress" && one.protocol === protocol && one.port_range_min === port)) continue;
    const rule = { security_group_id: group.id, project_id, direction: "ingress", protocol, port_range_min: port, port_range_max: port };
    await network.post("/security-group-rules", { security_group_rule: rule });
  }
}

async function deleteServers(project_id) {
  const listed = (status) => compute.list("/servers", "servers", { all_tenants: true, project_id, status });
  const servers = [...(await listed(null)), ...(await listed("SOFT_DELETED"))];
  for (const { id } of servers) await compute.post(`/servers/${id}/action`, { forceDelete: null }).catch(unlessGone);
  const timeout = sleep(GONE_WITHIN_MS).then(() => true);
  for (const server of servers) {
    if (await Promise.race([serverWhen(server.id, () => false), timeout])) throw new Error(t("{name} is still being deleted. Try again later.", server));
  }
}

/** With their snapshots, whatever their status. Before images: one that is being written to a volume can't go. */
async function deleteVolumes(project_id) {
  const listed = () => volume.list("/volumes", "volumes", { all_tenants: true, project_id });
  const until = performance.now() + GONE_WITHIN_MS;
  let left = await listed();
  for (const { id } of left) await volume.delete(`/volumes/${id}`, { cascade: true, force: true }).catch(unlessGone);
  while (left.length) {
    if (performance.now() > until) throw new Error(t("{name} is still being deleted. Try again later.", { name: left[0].name || left[0].id }));
    await sleep(LOOK_MS);
    left = await listed();
  }
}

/** The newest first: an incremental one before its parent. */
async function deleteBackups(project_id) {
  for (const { id } of await volume.list("/backups", "backups", { all_tenants: true, project_id })) {
    await volume.post(`/backups/${id}/action`, { "os-force_delete": null }).catch(unlessGone);
  }
}

async function deleteImages(owner) {
  const patch = { "Content-Type": "application/openstack-images-v2.1-json-patch" };
  for (const os_hidden of [false, true]) {
    for (const one of await image.list("/images", "images", { owner, visibility: "all", os_hidden })) {
      if (one.protected) await image.patch(`/images/${one.id}`, [{ op: "replace", path: "/protected", value: false }], patch);
      await image.delete(`/images/${one.id}`).catch(unlessGone);
    }
  }
}

async function unplugRouter(id) {
  await network.put(`/routers/${id}`, { router: { routes: [] } });
  for (const port of await network.list("/ports", "ports", { device_id: id, device_owner: "network:router_interface" })) {
    await network.put(`/routers/${id}/remove_router_interface`, { port_id: port.id });
  }
}

// in the order in which they can go
const NETWORK_PATHS = ["floatingips", "routers", "ports", "networks", "subnetpools", "security-groups", "address-groups", "qos/policies"];

export async function emptyProject(project_id) {
  await deleteServers(project_id);
  await deleteVolumes(project_id);
  await deleteBackups(project_id);
  await deleteImages(project_id);
  for (const path of NETWORK_PATHS) {
    for (const { id, port_forwardings = [] } of await network.list(`/${path}`, path.split("/").at(-1).replace("-", "_"), { project_id })) {
      for (const one of port_forwardings) await network.delete(`/${path}/${id}/port_forwardings/${one.id}`).catch(unlessGone);
      if (path === "routers") await unplugRouter(id);
      await network.delete(`/${path}/${id}`).catch(unlessGone);
    }
  }
}
