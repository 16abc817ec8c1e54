// Who is linked to whom, as `nova0 mesh graph` shows it.
import { mesh } from "../../api.js";
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { Table } from "../../table.js";
import { html } from "../../view.js";
import { Badge, loaded, Screen } from "../../widgets.js";
import { cut } from "../topology.js";

const SAME = {
  nova0: ["# nova0 agents", "# nova0 mesh graph"],
  python: ['print(cloud.session.get(cloud.compute.get_endpoint().split("/v2")[0] + "/mesh/v1/links").json())'],
};
const TONES = { up: "good", suspect: "busy", down: "bad" };
const LABELLED_UP_TO = 40; // nodes

function Graph({ nodes, links }) {
  const radius = Math.min(110 + 9 * nodes.length, 330);
  const [middleX, middleY] = [radius + 190, radius + 40];
  const places = new Map(nodes.map((one, at) => {
    const angle = (2 * Math.PI * at) / nodes.length + Math.PI;
    return [one.node, { x: middleX + radius * Math.cos(angle), y: middleY + radius * Math.sin(angle) }];
  }));
  function drawLink(link) {
    const [from, to] = [places.get(link.from), places.get(link.to)];
    return from && to && html`<path class="link ${link.up ? "" : "bad"}" d="M${from.x} ${from.y}L${to.x} ${to.y}" />`;
  }
  function drawNode(one) {
    const { x, y } = places.get(one.node);
    const side = x < middleX - 1 ? -1 : 1;
    return html`<g key=${one.node} class=${TONES[one.status] ?? "idle"}>
      <title>${one.node}</title>
      <circle class="node" cx=${x} cy=${y} r=${one.roles.includes("controller") ? 15 : 10} />
      ${nodes.length <= LABELLED_UP_TO && html`<text x=${x + 22 * side} y=${y + 4} text-anchor=${side < 0 ? "end" : "start"}>${cut(one.node, 22)}</text>`}
    </g>`;
  }
  return html`<figure class="picture" tabindex="0">
    <svg class="fitted" width=${2 * middleX} viewBox="0 0 ${2 * middleX} ${2 * middleY}" role="img" aria-label=${t("Nodes and their connections. The table below contains the same data.")}>
      ${links.map(drawLink)}${nodes.map(drawNode)}
    </svg>
  </figure>`;
}

async function read() {
  const [{ agents }, { nodes }] = await Promise.all([mesh.get("/agents"), mesh.get("/links")]);
  const errors = new Map(nodes.map((one) => [one.node, one.error]));
  return {
    nodes: agents.map((one) => ({ ...one, error: errors.get(one.node) })).sort((a, b) => a.node.localeCompare(b.node)),
    links: nodes.flatMap((one) => (one.links ?? []).map((link) => ({ ...link, from: one.node, to: link.node }))),
  };
}

export default function Mesh() {
  const state = useData(["hosts"], read);
  return html`<${Screen} title=${t("Mesh")} about=${t("The processes of the cluster and the connections between them.")} same=${SAME}>
    ${loaded(state, ({ nodes, links }) => {
      const dialled = Map.groupBy(links, (one) => one.from);
      const peers = ({ node }) => (dialled.get(node) ?? []).map((one) => (one.up ? one.to : `${one.to} (${one.trouble})`)).join(", ");
      const columns = [
        { title: t("Node"), cell: (one) => one.node },
        { title: t("Status"), cell: (one) => html`<${Badge} tone=${TONES[one.status] ?? "idle"}>${one.status}<//>` },
        { title: t("Outgoing connections"), class: "prose", isBelow: true, cell: (one) => one.error ?? peers(one) },
      ];
      return html`<${Graph} nodes=${nodes} links=${links} /><${Table} label=${t("Mesh")} columns=${columns} rows=${nodes} />`;
    })}
  <//>`;
}
