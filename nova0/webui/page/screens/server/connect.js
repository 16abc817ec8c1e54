// How to reach a server: its user, SSH command, addresses and exposed ports.
import { may, nova0 } from "../../api.js";
import { ask, toast } from "../../dialog.js";
import { quoted } from "../../format.js";
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { html } from "../../view.js";
import { Card, Copyable, loaded } from "../../widgets.js";
import { CONTAINER, isOci, serverMode } from "./drivers.js";
import { isFloating, isOwn } from "./status.js";

const DHCP_PLACEHOLDER = "198.18.0.0/22"; // A port has such an address until the LAN's DHCP server answers.

function isInside(address, cidr) {
  const number = (text) => text.split(".").reduce((total, octet) => total * 256 + Number(octet), 0);
  const [first, length] = cidr.split("/");
  const offset = number(address) - number(first);
  return offset >= 0 && offset < 2 ** (32 - length);
}

/** Returns {address, label, isLan, isReachable} for each address, the reachable ones first. */
function labelled(server, lan) {
  return Object.entries(server.addresses ?? {}).flatMap(([network, entries]) => entries.map((entry) => {
    const isBridged = lan?.dhcp && network === lan.name;
    if (isBridged && isInside(entry.addr, DHCP_PLACEHOLDER)) return { address: t("Waiting for DHCP"), label: t("LAN"), isLan: true, isReachable: false };
    const isLan = Boolean((isBridged || isFloating(entry)) && lan?.cidrs.some((cidr) => isInside(entry.addr, cidr)));
    const label = isLan ? t("LAN") : isFloating(entry) ? t("Floating IP") : t("Network {name}", { name: network });
    return { address: entry.addr, label, isLan, isReachable: isLan || isFloating(entry) };
  })).sort((a, b) => b.isReachable - a.isReachable);
}

const endpointOf = ({ address, host_port }) => `${address.includes(":") ? `[${address}]` : address}:${host_port}`;

const labelOf = ({ port, protocol }) => ({ port: protocol === "udp" ? `${port}/udp` : port });

function expose(server) {
  const port = { type: "number", min: 1, max: 65535 };
  ask({
    title: t("Expose a port"),
    text: t("A port of the host forwards to this server, and the firewall gets the rule that it needs. Anyone who can reach the host can connect."),
    fields: [
      { name: "port", label: t("Server port"), initial: 80, ...port },
      { name: "host_port", label: t("Host port"), hint: t("Leave this empty for a free port."), optional: true, ...port },
      { name: "protocol", label: t("Protocol"), options: [["tcp", "TCP"], ["udp", "UDP"]], initial: "tcp" },
      { name: "listen_address", label: t("Listening address"), hint: t("With 127.0.0.1, only programs on the host can connect."), optional: true },
    ],
    async run({ port, host_port, protocol, listen_address }) {
      const wanted = { server_id: server.id, port: Number(port), host_port: Number(host_port) || undefined, protocol, listen_address: listen_address || undefined, add_rule: true };
      const { rule_error } = (await nova0.post("/exposed-ports", { exposed_port: wanted })).exposed_port;
      if (rule_error) toast(rule_error, true);
    },
  });
}

function unexpose(exposed) {
  const text = t("{endpoint} no longer forwards to the server, and its connections end.", { endpoint: endpointOf(exposed) });
  ask({ title: t("Remove"), text, danger: true, run: () => nova0.delete(`/exposed-ports/${exposed.id}`) });
}

function joinLan(server, lan) {
  const title = t("Connect to the LAN");
  if (!lan) return ask({ title, text: html`<${LanIsMissing} />` });
  ask({
    title,
    text: t("The server gets an address on the LAN, and accepts all traffic from there."),
    async run() {
      await nova0.post(`/servers/${server.id}/lan`);
      if (lan.dhcp) toast(t("If no address appears, restart the server so that it configures the new interface."));
    },
  });
}

export const LanIsMissing = () =>
  (may("admin") ? html`<a href="#/external">${t("Set up the LAN first.")}</a>` : t("An administrator must set up the LAN first."));

function leaveLan(server) {
  ask({ title: t("Remove"), text: t("The server loses its LAN address."), danger: true, run: () => nova0.delete(`/servers/${server.id}/lan`) });
}

/** `image` is the server's image, or null if it is unknown. */
export function Connect({ server, image }) {
  const state = useData(["networks"], () => Promise.all([nova0.get("/lan"), nova0.list("/exposed-ports", "exposed_ports")]));
  const lanName = useData(["networks"], () => nova0.get(`/servers/${server.id}/lan`), [server.id]).data?.name;
  const user = /^[A-Za-z_][\w.-]{0,63}$/.test(image?.os_admin_user ?? "") ? image.os_admin_user : "root";
  const [prefix, argument] = isOwn(server) ? ["", quoted(server.name)] : ["OS_CLOUD=nova0-admin ", server.id];
  const remove = (label, run) => may("member") && html`<button class="destructive" aria-label=${label} onClick=${run}>${t("Remove")}</button>`;
  return html`<${Card} title=${t("Connect")} icon="terminal">${loaded(state, ([{ lan }, all]) => {
    const [addresses, exposed] = [labelled(server, lan), all.filter((one) => one.server_id === server.id)];
    const [direct, forwarded] = [addresses.find((one) => one.isReachable), exposed.find((one) => one.port === 22 && one.protocol === "tcp")];
    const ssh = direct ? `ssh ${user}@${direct.address}` : forwarded && `ssh -p ${forwarded.host_port} ${user}@${forwarded.address}`;
    const login = isOci(server) ? html`<${Copyable} text=${`${prefix}nova0 exec ${argument} -- COMMAND`} />
      <small>${t("The Shell tab opens a shell in the container, and the Output tab shows what its program prints.")}</small>`
      : html`${(addresses.length > 0 || serverMode(server) === CONTAINER) && html`<${Copyable} text=${ssh || `${prefix}nova0 shell ${argument}`} />`}
      ${!server.key_name && serverMode(server) !== CONTAINER && html`<small>${t("The server has no SSH key. A console login needs a password, which most images do not have.")}
        ${" "}<a href="#/keys">${t("Add a key, and then choose More → Rebuild, which erases the disk.")}</a></small>`}`;
    return html`${login}
      <ul class="lines ruled labelled">
        ${!isOci(server) && html`<li><span class="muted">${t("User")}</span><code>${user}</code></li>`}
        ${addresses.map((one) => html`<li key=${one.address}>
          <span class="muted">${one.label}</span><code>${one.address}</code>${one.isLan && remove(t("Remove the LAN address"), () => leaveLan(server))}
        </li>`)}
        ${lanName && html`<li><span class="muted">${t("LAN name")}</span><code>${lanName}</code></li>`}
        ${exposed.map((one) => html`<li key=${one.id}>
          <span class="muted">${t("Exposed port {port}", labelOf(one))}</span><code>${endpointOf(one)}</code>
          ${(one.blocked || !one.host_is_up) && html`<small class="error">${one.host_is_up ? t("blocked by the firewall") : t("host is down")}</small>`}
          ${remove(t("Remove the exposed port {port}", labelOf(one)), () => unexpose(one))}
        </li>`)}
      </ul>
      ${may("member") && html`<div class="buttons">
        ${!addresses.some((one) => one.isLan) && html`<button onClick=${() => joinLan(server, lan)}>${t("Connect to the LAN")}</button>`}
        <button onClick=${() => expose(server)}>${t("Expose a port")}</button>
      </div>`}`;
  })}<//>`;
}
