// The LAN, and any further external networks.
import { network, nova0 } from "../../api.js";
import { ask, confirmDelete } from "../../dialog.js";
import { byName, nameOf } from "../../format.js";
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { buttonsColumn, Table } from "../../table.js";
import { html } from "../../view.js";
import { Card, Empty, Facts, loaded, Screen } from "../../widgets.js";
import { orUndo } from "../networks.js";

const SAME = {
  openstack: ["openstack network list --external", "# openstack network create --external NAME"],
  nova0: ["nova0 network lan", "# nova0 network lan 192.168.1.200-192.168.1.249", "# nova0 network lan --dhcp"],
  python: ["for network in cloud.network.networks(is_router_external=True):", "    print(network.name)"],
};

async function read() {
  const [status, networks, subnets] = await Promise.all([
    nova0.get("/lan"),
    network.list("/networks", "networks", { "router:external": true }),
    network.list("/subnets", "subnets"),
  ]);
  return { ...status, networks: byName(networks).map((one) => ({ ...one, subnets: subnets.filter(({ network_id }) => network_id === one.id) })) };
}

function rangeFields(example = "192.168.1.0/24", { first, last } = {}) {
  const prefix = example.replace(/\d+\/\d+$/, "");
  return [
    { name: "first", label: t("First address"), placeholder: `${prefix}200`, initial: first },
    { name: "last", label: t("Last address"), placeholder: `${prefix}249`, initial: last },
  ];
}

function setRange({ lan, host_ranges }) {
  ask({
    title: t("Set the address range"),
    text: t("Choose addresses that no other machine uses, and that your router's DHCP server does not hand out."),
    fields: [
      ...rangeFields(lan?.cidrs[0] ?? host_ranges[0], lan?.ranges[0]),
      { name: "members_choose", label: t("Members can choose an address through the API"), type: "checkbox", initial: lan?.members_choose },
    ],
    confirm: t("Save"),
    run: ({ first, last, members_choose }) => nova0.post("/lan", { lan: { first: first.trim(), last: last.trim(), members_choose: Boolean(members_choose) } }),
  });
}

function chooseDhcp() {
  ask({
    title: t("Use the LAN's DHCP server"),
    text: t("Servers are bridged to the LAN. This works on hosts that have a bridge, or a wired network card with a static address. nova0 moves that card into a bridge when the first server needs it."),
    confirm: t("Save"),
    run: () => nova0.post("/lan", { lan: { dhcp: true } }),
  });
}

function Lan({ data }) {
  const { lan } = data;
  const remove = () => confirmDelete(t("Remove the LAN?"), t("Servers can no longer get LAN addresses."), () => nova0.delete("/lan"));
  const range = html`<button class=${!lan && "primary"} onClick=${() => setRange(data)}>${t("Set the address range")}</button>`;
  const actions = lan && html`${!lan.dhcp && range}<button class="destructive" onClick=${remove}>${t("Remove")}</button>`;
  const choices = html`<div class="buttons">${range}<button onClick=${chooseDhcp}>${t("Use the LAN's DHCP server")}</button></div>`;
  return html`<${Card} title=${t("LAN")} icon="external" actions=${actions}>
    ${lan ? html`<${Facts} facts=${[
      [t("Network"), lan.name],
      [t("Subnet"), lan.cidrs.join(", ")],
      [t("Addresses"), lan.dhcp ? t("From the LAN's DHCP server") : lan.ranges.map(({ first, last }) => `${first} – ${last}`).join(", ")],
      [t("Free addresses"), lan.free],
    ]} />` : html`<${Empty} compact title=${t("The LAN is not set up.")} text=${t("Set it up once, and users can make their servers reachable from your other machines.")} action=${choices} />`}
  <//>`;
}

function add() {
  ask({
    title: t("Add an external network"),
    fields: [
      { name: "name", label: t("Name") },
      { name: "cidr", label: t("Subnet"), placeholder: "192.168.1.0/24" },
      { name: "gateway_ip", label: t("Gateway"), placeholder: "192.168.1.1", optional: true },
      ...rangeFields(),
    ],
    async run({ name, cidr, gateway_ip, first, last }) {
      const { id } = (await network.post("/networks", { network: { name, "router:external": true } })).network;
      const subnet = { network_id: id, name, cidr, ip_version: cidr.includes(":") ? 6 : 4, gateway_ip: gateway_ip || null, enable_dhcp: false, allocation_pools: [{ start: first, end: last }] };
      await orUndo(`/networks/${id}`, () => network.post("/subnets", { subnet }).catch((error) => {
        throw Object.assign(error, { field: error.message.includes("allocation_pools") ? "first" : undefined });
      }));
    },
  });
}

export default function ExternalNetworks() {
  const state = useData(["networks"], read);
  const remove = (one) => confirmDelete(t("Delete this network?"), nameOf(one), () => (one.id === state.data.lan?.network_id ? nova0.delete("/lan") : network.delete(`/networks/${one.id}`)));
  const columns = [
    { title: t("Name"), class: "main", cell: nameOf },
    { title: t("Subnet"), cell: ({ subnets }) => subnets.map((one) => one.cidr).join(", ") },
    { title: t("Addresses"), class: "wide", cell: ({ subnets }) => subnets.flatMap((one) => one.allocation_pools).map(({ start, end }) => `${start} – ${end}`).join(", ") },
    { title: t("Gateway"), class: "wide", cell: ({ subnets }) => subnets.map((one) => one.gateway_ip).filter(Boolean).join(", ") },
    buttonsColumn((one) => [[t("Delete"), () => remove(one), "destructive"]]),
  ];
  const empty = { icon: "external", title: t("No external networks yet."), text: t("An external network provides floating IPs. Setting the LAN's address range creates one.") };
  return html`<${Screen} title=${t("External networks")} actions=${html`<button onClick=${add}>${t("Add an external network")}</button>`} same=${SAME}>
    ${loaded(state, (data) => html`<${Lan} data=${data} /><${Table} label=${t("External networks")} columns=${columns} rows=${data.networks} empty=${empty} />`)}
  <//>`;
}
