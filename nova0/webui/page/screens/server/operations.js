// What can be done to servers from the page, and in which states: those of docs/reference/server-actions.md.
import { compute, may, unlessGone } from "../../api.js";
import { ask, attempt, FieldError, toast } from "../../dialog.js";
import { byName, EXPIRES_AT, expiry, flavorSize, today } from "../../format.js";
import { t } from "../../language.js";
import { holding, servers as allServers } from "../../live.js";
import { html } from "../../view.js";
import { startOperation } from "../../workflows.js";
import { listShares, whyPinned } from "../shares.js";
import { bootableImages, flavorOfSize, hasReplicatedStorage, imageOptions, sizeFields, startFields, startProperties } from "./choices.js";
import { hasRootVolume, imageKind, isOci, isReplicated, isSpare, supports } from "./drivers.js";
import { SNAPSHOT_STATES, takeSnapshot } from "./snapshots.js";
import { hostOf, isOwn, neverStarted, taskOf, volumesOf } from "./status.js";
import { dataLoss, readApplication, update } from "./updates.js";

const AT_ONCE = 4; // requests of one bulk action: the browser has few connections

export const act = (server, action, value = null) => compute.post(`/servers/${server.id}/action`, { [action]: value });

/** Does `work` to each; one that is refused stops no other. Throws what was refused. */
async function each(servers, work) {
  const left = [...servers];
  const refused = [];
  async function next() {
    for (let one; (one = left.shift()); ) await work(one).catch((error) => refused.push(`${one.name}: ${error.message}`));
  }
  await holding(() => Promise.all(Array.from({ length: AT_ONCE }, next)));
  if (refused.length > 3) refused.splice(3, Infinity, t("and {count} more", { count: refused.length - 3 }));
  if (refused.length) throw new Error(refused.join("\n"));
}

function names(servers) {
  const first = servers.slice(0, 10).map((one) => one.name).join(", ");
  return servers.length > 10 ? `${first} ${t("and {count} more", { count: servers.length - 10 })}` : first;
}

function remove(servers) {
  const locked = servers.filter((one) => one.locked); // The API lets an administrator delete them, and the owner is one.
  if (locked.length) return toast(t("Unlock {names} first.", { names: names(locked) }), true);
  const count = servers.filter((one) => !isOwn(one)).length;
  const volumes = servers.flatMap((one) => one["os-extended-volumes:volumes_attached"]).filter((one) => one?.delete_on_termination).length;
  ask({
    title: servers.length > 1 ? t("Delete {count} servers?", { count: servers.length }) : t("Delete this server?"),
    text: html`<p>${t("{names}: the disk is deleted, too.", { names: names(servers) })}</p>
      ${volumes > 0 && html`<p class="problem">${t("Volumes that will also be deleted: {count}", { count: volumes })}</p>`}
      ${count > 0 && html`<p class="problem">${t("Servers in other projects: {count}", { count })}</p>`}`,
    confirm: t("Delete"),
    danger: true,
    run: () => each(servers, (one) => compute.delete(`/servers/${one.id}`)),
  });
}

function revert([server]) {
  ask({
    title: t("Revert"),
    text: t("{name} returns to its previous disk. Data written since the resize or migration will be lost.", server),
    danger: true,
    run: () => act(server, "revertResize"),
  });
}

function refuseTaken(name, { tenant_id: project }) {
  if (allServers.value.data?.some((one) => one.name === name && one.tenant_id === project)) throw new FieldError("name", t("A server named {name} already exists.", { name }));
}

function rename([server]) {
  ask({
    title: t("Rename"),
    fields: [{ name: "name", label: t("Name"), initial: server.name, hint: t("The host name and the DNS name stay the same.") }],
    run({ name }) {
      if (name !== server.name) refuseTaken(name, server);
      return compute.put(`/servers/${server.id}`, { server: { name } });
    },
  });
}

function editDescription([server]) {
  ask({
    title: t("Edit the description"),
    fields: [{ name: "description", label: t("Description"), initial: server.description, maxlength: 255, optional: true }],
    confirm: t("Save"),
    run: ({ description }) => compute.put(`/servers/${server.id}`, { server: { description: description || null } }),
  });
}

function editTags([server]) {
  const asStored = (tag) => server.tags.find((one) => one.trim() === tag) ?? tag; // Another client may have kept the spaces around a tag.
  ask({
    title: t("Edit the tags"),
    fields: [{ name: "tags", label: t("Tags"), initial: server.tags.join(", "), optional: true, hint: t("Separate tags with commas. A backup plan can select servers by a tag.") }],
    confirm: t("Save"),
    run({ tags }) {
      const wanted = [...new Set(tags.split(",").map((one) => one.trim()).filter(Boolean))];
      if (wanted.some((one) => one.includes("/") || [...one].length > 60)) throw new FieldError("tags", t("A tag can have up to 60 characters, and no slash."));
      return compute.put(`/servers/${server.id}/tags`, { tags: wanted.map(asStored) });
    },
  });
}

function lock([server]) {
  ask({
    title: t("Lock"),
    text: t("Until {name} is unlocked, only an administrator can stop, change or delete it.", server),
    fields: [{ name: "locked_reason", label: t("Reason"), maxlength: 255, optional: true }],
    run: (values) => act(server, "lock", values.locked_reason ? values : null),
  });
}

async function changeReplication([server]) {
  const replicated = !isReplicated(server);
  if (replicated && !(await hasReplicatedStorage())) throw new Error(t("This cloud has no replicated storage. An administrator can enable the Ceph add-on."));
  ask({
    title: replicated ? t("Replicate") : t("Stop replicating"),
    text: replicated ? t("Three hosts store the disks, and the server starts on another host if its own fails. Small writes are slower.") : t("The disks move to the server's host, and are lost if that host is."),
    fields: [server.status === "ACTIVE" && { name: "restart", label: t("Stop the server while its disks are copied, if that is necessary"), type: "checkbox", initial: true }],
    confirm: replicated ? t("Replicate") : t("Stop replicating"),
    run: ({ restart }) => startOperation("replicate-server", { server_id: server.id, replicated, restart: Boolean(restart) }),
  });
}

function copy([server]) {
  ask({
    title: t("Copy the server"),
    text: t("The copy starts with the same size, networks, security groups and key, and with new addresses."),
    fields: [
      { name: "name", label: t("Name"), initial: `${server.name}-copy` },
      volumesOf(server).length > 0 && { name: "volumes", label: t("Include the attached volumes"), type: "checkbox", initial: true },
    ],
    confirm: t("Copy"),
    run({ name, volumes }) {
      refuseTaken(name, server);
      return startOperation("copy-server", { server_id: server.id, name, with_volumes: Boolean(volumes) }, (results) => {
        const parts = results.filter((one) => one.outcome === "skipped").map((one) => `${one.kind} ${one.name}`).join(", ");
        toast(t("{name} is a copy of {source}.", { name, source: server.name }));
        if (parts) toast(t("Not copied to {name}: {parts}", { name, parts }), true);
      });
    },
  });
}

function setStartOrder([server]) {
  const path = `/servers/${server.id}/metadata`;
  ask({
    title: t("Start order"),
    fields: startFields(server.metadata),
    confirm: t("Save"),
    run: async (values) => compute.put(path, { metadata: { ...(await compute.get(path)).metadata, ...startProperties(values) } }),
  });
}

function setExpiry([server]) {
  const path = `/servers/${server.id}/metadata`;
  ask({
    title: t("Set the expiry"),
    text: t("An expired server is stopped, and deleted later."),
    fields: [{ name: "hours", label: t("Expires after (hours)"), type: "number", min: 0.1, max: 100_000, step: "any", optional: true, hint: t("Leave this empty for no expiry.") }],
    confirm: t("Save"),
    run: ({ hours }) => (hours
      ? compute.post(path, { metadata: { [EXPIRES_AT]: expiry(new Date(Date.now() + hours * 3600e3)) } })
      : compute.delete(`${path}/${EXPIRES_AT}`).catch(unlessGone)),
  });
}

export function saveAsImage([server]) {
  ask({
    title: t("Save as an image"),
    text: t("An image is a full copy of the disk. It outlives the server, and can launch new servers."),
    fields: [{ name: "name", label: t("Name"), initial: `${server.name}-${today()}` }],
    run: ({ name }) => act(server, "createImage", { name }),
  });
}

async function resize([server]) {
  const others = (await compute.list("/flavors/detail", "flavors")).filter((one) => one.name !== server.flavor.original_name);
  const options = others.map((one) => [one.id, `${one.name}: ${flavorSize(one)}`, one.disk < server.flavor.disk]);
  const { vcpus, ram, disk } = server.flavor;
  ask({
    title: t("Resize"),
    text: html`<p>${t("The server will restart. Afterwards, confirm or revert the resize.")}</p>
      ${hasRootVolume(server) && html`<p>${t("The root disk is a volume and keeps its size. Extend it under Volumes.")}</p>`}`,
    fields: [
      { name: "flavorRef", label: t("Size"), options: [["", t("Custom size below")], ...options], optional: true },
      ...sizeFields({ vcpus, ram, disk }, { disk }),
      { name: "confirm", label: t("Confirm at once"), type: "checkbox", hint: t("The old disk is deleted as soon as the resize succeeds, so you cannot revert.") },
    ],
    async run({ flavorRef, confirm, ...size }) {
      const isChanged = Object.entries(size).some(([name, value]) => Number(value) !== server.flavor[name]);
      if (isChanged === Boolean(flavorRef)) throw new FieldError("flavorRef", t("Either choose a flavor or change the values below."));
      await act(server, "resize", { flavorRef: flavorRef || (await flavorOfSize(size)).id, ...(confirm && { "nova0:confirm": true }) });
    },
  });
}

export async function rebuild([server], imageId = server.image.id) {
  const images = (await bootableImages(imageId)).filter((one) => imageKind(one) === imageKind(server.image?.properties));
  const warning = isOci(server) && dataLoss(await readApplication(server));
  const keys = isOci(server) || server.key_name || !isOwn(server) ? [] : (await compute.get("/os-keypairs")).keypairs.map(({ keypair }) => [keypair.name, keypair.name]);
  ask({
    title: t("Rebuild"),
    text: html`<p>${t("The disk of {name} will be replaced with the image. All data on the disk will be lost.", server)}</p>${warning}`,
    fields: [
      { name: "imageRef", label: t("Image"), options: [["", ""], ...imageOptions(images)], initial: imageId },
      ...(keys.length ? [{ name: "key_name", label: t("SSH key"), options: [...keys, ["", t("None")]], optional: true }] : []),
    ],
    danger: true,
    run: ({ imageRef, key_name }) => act(server, "rebuild", { imageRef, ...(key_name && { key_name }) }),
  });
}

function setPassword([server]) {
  ask({
    title: t("Set a password"),
    text: t("Use this password to log in at the console. The guest must run the QEMU guest agent."),
    fields: [{ name: "adminPass", label: t("New password"), type: "password", autocomplete: "new-password" }],
    run: (values) => act(server, "changePassword", values),
  });
}

const movesLive = (server) => ["ACTIVE", "PAUSED"].includes(server.status) && supports(server, "live_migration");

/** Without a `host` the scheduler chooses. */
function startMove(server, host = null) {
  return movesLive(server) ? act(server, "os-migrateLive", { host, block_migration: "auto" }) : act(server, "migrate", { host });
}

export async function move([server]) {
  const obstacle = whyPinned(server, await listShares());
  if (obstacle) return ask({ title: t("Migrate {name}", server), text: obstacle });
  const services = (await compute.get("/os-services", { binary: "nova-compute" })).services;
  const hosts = byName(services.map((one) => ({ ...one, name: one.host }))).filter((one) => one.host !== hostOf(server));
  const why = (one) => (one.state !== "up" ? t("down") : one.status !== "enabled" && t("disabled"));
  const options = hosts.map((one) => [one.host, why(one) ? `${one.host} (${why(one)})` : one.host, Boolean(why(one))]);
  ask({
    title: t("Migrate {name}", server),
    text: movesLive(server) ? t("The server keeps running during the migration.") : t("The server's disk is copied. Afterwards, confirm or revert the migration."),
    fields: [
      { name: "host", label: t("Destination"), options: [["", t("Let the scheduler choose")], ...options], optional: true },
      volumesOf(server).length > 0 && {
        name: "volumes",
        type: "checkbox",
        label: t("Move its volumes too"),
        hint: t("This migration needs no confirmation. A container stays stopped until its volumes have moved."),
      },
    ],
    confirm: t("Migrate"),
    run: ({ host, volumes }) => volumes
      ? startOperation("migrate-server", { server_id: server.id, host: host || null, cold: !movesLive(server) })
      : startMove(server, host || null),
  });
}

/** {label, states, run(servers)} each. `bulk`: for several at once. `during`: also while the server has a task. `needs`: a driver's operation. */
function operations() {
  const plain = (action, value) => (servers) => each(servers, (one) => act(one, action, value));
  const whole = "ACTIVE PAUSED SHUTOFF SUSPENDED";
  return [
    { label: t("Start"), states: "SHUTOFF", bulk: true, run: plain("os-start") },
    { label: t("Stop"), states: "ACTIVE ERROR", bulk: true, run: plain("os-stop") },
    { label: t("Restart"), states: "ACTIVE", bulk: true, run: plain("reboot", { type: "SOFT" }) },
    { label: t("Confirm"), states: "VERIFY_RESIZE", first: true, run: plain("confirmResize") },
    { label: t("Revert"), states: "VERIFY_RESIZE", first: true, tone: "destructive", run: revert },
    { label: t("Unpause"), states: "PAUSED", first: true, run: plain("unpause") },
    { label: t("Resume"), states: "SUSPENDED", first: true, run: plain("resume") },
    { label: t("Unshelve"), states: "SHELVED SHELVED_OFFLOADED", first: true, run: plain("unshelve") },
    { label: t("Unrescue"), states: "RESCUE", first: true, run: plain("unrescue") },
    { label: t("Hard restart"), states: `${whole} ERROR REBOOT`, during: true, run: plain("reboot", { type: "HARD" }) },
    { label: t("Pause"), needs: "pause", states: "ACTIVE", run: plain("pause") },
    { label: t("Suspend"), needs: "suspend", states: "ACTIVE", run: plain("suspend") },
    { label: t("Shelve"), needs: "shelve", states: whole, run: plain("shelve") },
    { label: t("Take a snapshot"), needs: "server_snapshots", states: SNAPSHOT_STATES, run: takeSnapshot },
    { label: t("Save as an image"), needs: "snapshot", states: whole, run: saveAsImage },
    { label: t("Copy the server"), needs: "snapshot", states: whole, when: isOwn, run: copy },
    { label: t("Replicate"), states: "ACTIVE SHUTOFF", when: (one) => !isReplicated(one) && isOwn(one), run: changeReplication },
    { label: t("Stop replicating"), states: "ACTIVE SHUTOFF", when: (one) => isReplicated(one) && isOwn(one), run: changeReplication },
    { label: t("Resize"), needs: "resize", states: "ACTIVE SHUTOFF", run: resize },
    { label: t("Update"), states: "ACTIVE SHUTOFF", when: (one) => isOci(one) && isOwn(one), run: async ([one]) => update(one, await readApplication(one)) },
    { label: t("Rebuild"), needs: "rebuild", states: "ACTIVE ERROR SHUTOFF", tone: "destructive", run: rebuild },
    { label: t("Rescue"), needs: "rescue", states: "ACTIVE ERROR SHUTOFF", run: plain("rescue") },
    { label: t("Set a password"), needs: "set_password", states: "ACTIVE", when: (one) => !isOci(one), run: setPassword },
    may("admin") && { label: t("Migrate"), states: "ACTIVE PAUSED SHUTOFF", when: (one) => movesLive(one) || (one.status !== "PAUSED" && supports(one, "cold_migration")), run: move },
    { label: t("Rename"), during: true, run: rename },
    { label: t("Edit the description"), during: true, run: editDescription },
    { label: t("Edit the tags"), states: whole, during: true, run: editTags },
    { label: t("Start order"), states: whole, run: setStartOrder },
    { label: t("Set the expiry"), states: whole, run: setExpiry },
    { label: t("Lock"), during: true, when: (one) => !one.locked, run: lock },
    { label: t("Unlock"), during: true, when: (one) => one.locked, run: plain("unlock") },
    { label: t("Delete"), during: true, bulk: true, tone: "destructive", run: remove },
  ].filter((one) => one && may("member"));
}

function fits({ states, during, when, needs }, server) {
  if (needs && !supports(server, needs)) return false;
  if (states && (neverStarted(server) || isSpare(server))) return false;
  return (!states || states.split(" ").includes(server.status)) && (during || !taskOf(server)) && (when?.(server) ?? true);
}

/** [label, run, CSS class] of what can be done to it now: {first: what deserves a button, more}. */
export function offeredFor(server) {
  const offered = operations().filter((one) => fits(one, server));
  const pairs = (some) => some.map((one) => [one.label, attempt(() => one.run([server])), one.tone]);
  return {
    first: pairs(offered.filter((one) => one.first || one.bulk)),
    more: pairs(offered.filter((one) => !one.first && !one.bulk)),
  };
}

/** [label, run, CSS class] of the bulk actions; `run` is null where it fits none of them. */
export function offeredForAll(servers) {
  return operations().filter((one) => one.bulk).map((operation) => {
    const fitting = servers.filter((one) => fits(operation, one));
    const count = servers.length - fitting.length;
    const run = attempt(async () => {
      await operation.run(fitting);
      if (count) toast(t("Servers skipped because of their status: {count}", { count }));
    });
    return [operation.label, fitting.length ? run : null, operation.tone];
  });
}
