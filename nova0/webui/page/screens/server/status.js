// How a server stands, wherever one is shown.
import { t } from "../../language.js";
import { html } from "../../view.js";
import { Badge } from "../../widgets.js";

export const taskOf = (server) => server["OS-EXT-STS:task_state"];
export const hostOf = (server) => server["OS-EXT-SRV-ATTR:host"];
export const neverStarted = (server) => server.status === "ERROR" && !server["OS-SRV-USG:launched_at"];
const hostIsDown = (server) => ["DOWN", "UNKNOWN"].includes(server.host_status);
export const addressesOf = (server) => Object.values(server.addresses ?? {}).flatMap((all) => all.map((one) => one.addr));
export const ServerLink = ({ server, tab = "" }) => html`<a href="#/servers/${server.id}/${tab}">${server.name}</a>`;

export function toneOf(server) {
  if (["ERROR", "UNKNOWN"].includes(server.status) || hostIsDown(server)) return "bad";
  if (taskOf(server) || ["BUILD", "VERIFY_RESIZE", "RESCUE"].includes(server.status)) return "busy";
  return server.status === "ACTIVE" ? "good" : "idle";
}

/** In the API's own words, which are those of every other client. */
export function Status({ server }) {
  const task = taskOf(server);
  const progress = server.progress > 0 && server.progress < 100 ? { value: server.progress } : {};
  return html`<span class="status">
    <${Badge} tone=${toneOf(server)}>${server.status}<//>
    ${task && html`<progress key=${"value" in progress} max="100" aria-label=${task} ...${progress} /><small>${task}</small>`}
    ${hostIsDown(server) && html`<small>${t("host is down")}</small>`}
  </span>`;
}
