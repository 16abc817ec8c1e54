// Networks as lines, each with its servers below it; routers stand at the left, across the networks that they join.
import { nameOf } from "../format.js";
import { t } from "../language.js";
import { html, isPhone } from "../view.js";
import { toneOf } from "./server/status.js";

const BOX = { width: 150, height: 44, gap: 14 };
const MOST = 30; // servers of one network
const ROUTER_PX = 110;

export const cut = (text, most) => ([...text].length > most ? `${[...text].slice(0, most - 1).join("")}…` : text);

function Server({ server, port, x, y, floating }) {
  const addresses = [port.fixed_ips[0]?.ip_address, floating?.floating_ip_address].filter(Boolean);
  return html`<a href="#/servers/${server.id}" class=${toneOf(server)}>
    <title>${[server.name, server.status, ...addresses].join(", ")}</title>
    <rect class="node" x=${x} y=${y} width=${BOX.width} height=${BOX.height} rx="7" />
    <text x=${x + 10} y=${y + 18}>${cut(server.name, 16)}</text>
    <text class="muted" x=${x + 10} y=${y + 35}>${cut(floating ? `↗ ${addresses[1]}` : (addresses[0] ?? server.status), 19)}</text>
  </a>`;
}

export function Topology({ networks, subnets, routers, ports, floating, servers }) {
  const byId = new Map(servers.map((one) => [one.id, one]));
  const left = 24 + routers.length * ROUTER_PX;
  const perRow = isPhone.use() ? 2 - Math.min(routers.length, 1) : 5;
  const width = left + perRow * (BOX.width + BOX.gap) + 24;
  let bottom = 0;
  const rows = networks.toSorted((a, b) => b["router:external"] - a["router:external"]).map((network) => {
    const plugged = ports.filter((one) => one.network_id === network.id && byId.has(one.device_id));
    const y = bottom + 44;
    bottom = y + 12 + Math.max(Math.ceil(Math.min(plugged.length, MOST) / perRow), routers.length ? 0.7 : 0) * (BOX.height + BOX.gap);
    return { network, plugged, y };
  });

  function drawNetwork({ network, plugged, y }) {
    const ranges = subnets.filter((one) => one.network_id === network.id).map((one) => one.cidr);
    const notes = [network["router:external"] && t("external"), ...ranges, plugged.length > MOST && t("and {count} more", { count: plugged.length - MOST })];
    const placed = plugged.slice(0, MOST).map((port, at) => ({
      port,
      x: left + (at % perRow) * (BOX.width + BOX.gap),
      y: y + 20 + Math.floor(at / perRow) * (BOX.height + BOX.gap),
    }));
    return html`<g key=${network.id}>
      ${placed.map((one) => html`<path class="link" d="M${one.x + BOX.width / 2} ${y}V${one.y}" />`)}
      <path class="network ${network["router:external"] ? "busy" : ""}" d="M16 ${y}H${width - 16}" />
      <text x=${left} y=${y - 12} font-weight="650">${cut(nameOf(network), 40)}</text>
      <text class="muted" x=${width - 16} y=${y - 12} text-anchor="end">${cut(notes.filter(Boolean).join(" · "), 60)}</text>
      ${placed.map((one) => html`<${Server} ...${one} server=${byId.get(one.port.device_id)} floating=${floating.find(({ port_id }) => port_id === one.port.id)} />`)}
    </g>`;
  }

  function drawRouter(router, at) {
    const joined = [router.external_gateway_info?.network_id, ...ports.filter((one) => one.device_id === router.id).map((one) => one.network_id)];
    const heights = rows.filter(({ network }) => joined.includes(network.id)).map((row) => row.y);
    const [x, y] = [16 + (at + 0.5) * ROUTER_PX, (heights[0] ?? rows[0].y) + 18];
    return html`<g key=${router.id} class="idle">
      <title>${t("Router {name}", { name: nameOf(router) })}</title>
      ${heights.length > 0 && html`<path class="link" d="M${x} ${heights[0]}V${Math.max(heights.at(-1), y)}" />`}
      ${heights.map((height) => html`<circle class="node" cx=${x} cy=${height} r="6" />`)}
      <rect class="node" x=${x - 50} y=${y} width="100" height="28" rx="14" />
      <text x=${x} y=${y + 18} text-anchor="middle">${cut(nameOf(router), 11)}</text>
    </g>`;
  }

  return html`<figure class="picture" tabindex="0">
    <svg width=${width} height=${bottom + 20} role="group" aria-label=${t("Topology")}>${rows.map(drawNetwork)}${routers.map(drawRouter)}</svg>
  </figure>`;
}
