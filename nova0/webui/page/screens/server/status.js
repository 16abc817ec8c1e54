// How a server stands, wherever one is shown.
import { identity, may, session } from "../../api.js";
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { serverStatusLabel, taskLabel } from "../../statuses.js";
import { html } from "../../view.js";

export const taskOf = (server) => server["OS-EXT-STS:task_state"];
export const hostOf = (server) => server["OS-EXT-SRV-ATTR:host"];
export const neverStarted = (server) => server.status === "ERROR" && !server["OS-SRV-USG:launched_at"];
export const volumesOf = (server) => server["os-extended-volumes:volumes_attached"] ?? [];
/** Returns whether the server has no task and one of these statuses, which are separated by spaces. */
export const isIdleIn = (server, statuses) => statuses.split(" ").includes(server.status) && !taskOf(server);
const hostIsDown = (server) => ["DOWN", "UNKNOWN"].includes(server.host_status);
export const isFloating = (address) => address["OS-EXT-IPS:type"] === "floating";
/** Returns the floating IPs first, because they are the addresses that other machines can reach. */
export const addressesOf = (server) => Object.values(server.addresses ?? {}).flat().sort((a, b) => isFloating(b) - isFloating(a)).map((one) => one.addr);
export const ServerLink = ({ server, tab = "" }) => html`<a href="#/servers/${server.id}/${tab}">${server.name}</a>`;

const hasFailed = (server, exits) => Boolean(exits?.failure) && !exits.is_recovering && isIdleIn(server, "ACTIVE SHUTOFF");
const isUnhealthy = (server, exits) => exits?.health === "unhealthy" && isIdleIn(server, "ACTIVE");

export function labelOf(server, exits) {
  if (isUnhealthy(server, exits)) return t("Unhealthy");
  if (!hasFailed(server, exits)) return serverStatusLabel(server.status);
  return exits.is_restarting ? t("Restarting") : t("Failed");
}

export function toneOf(server, exits) {
  if (["ERROR", "UNKNOWN"].includes(server.status) || hostIsDown(server) || hasFailed(server, exits) || isUnhealthy(server, exits)) return "bad";
  if (taskOf(server) || ["BUILD", "VERIFY_RESIZE", "RESCUE"].includes(server.status)) return "busy";
  return server.status === "ACTIVE" ? "good" : "idle";
}

export function Status({ server, exits }) {
  const task = taskOf(server);
  const progress = server.progress > 0 && server.progress < 100 ? { value: server.progress } : {};
  return html`<span class="status">
    <span class="badge ${toneOf(server, exits)}" title=${server.status}>${labelOf(server, exits)}</span>
    ${exits?.restarts > 0 && html`<small>${t("restarts: {restarts}", exits)}</small>`}
    ${exits?.last_status > 0 && hasFailed(server, exits) && html`<small class="wide">${t("exit status {last_status}", exits)}</small>`}
    ${task && html`<progress key=${"value" in progress} max="100" aria-label=${taskLabel(task)} ...${progress} /><small class="wide">${taskLabel(task)}</small>`}
    ${hostIsDown(server) && html`<small>${t("host is down")}</small>`}
  </span>`;
}

export const isOwn = (server) => server.tenant_id === session.value?.project.id;

/** Returns the names of all projects by ID for an administrator, or undefined while they load. */
export function useProjectNames() {
  const read = async () => new Map((may("admin") ? await identity.list("/projects", "projects") : []).map((one) => [one.id, one.name]));
  return useData(["identity"], read).data;
}

/** Returns a function that gives the name of a server's project, unless that is the current one. */
export function useOtherProject() {
  const names = useProjectNames();
  return (server) => (isOwn(server) ? undefined : names?.get(server.tenant_id));
}
