import { may, network, session } from "../api.js";
import { ask, confirmDelete } from "../dialog.js";
import { byName, nameOf, options } from "../format.js";
import { t } from "../language.js";
import { servers, useData } from "../live.js";
import { buttonsColumn, Table } from "../table.js";
import { html } from "../view.js";
import { Card, loaded, Screen } from "../widgets.js";
import { groupName, ruleFields, ruleOf, Rules } from "./firewall.js";
import { isOwn, marked } from "./server/choices.js";
import { Topology } from "./topology.js";

const SAME = {
  openstack: ["openstack network list", "openstack router list", "openstack security group rule list"],
  nova0: ["nova0 network", "# nova0 network add NAME", "# nova0 net trace SERVER ADDRESS"],
  python: ["for network in cloud.network.networks():", "    print(network.name, network.subnet_ids)"],
};

/** Of this project, also for an administrator: the picture of all projects would be none. */
async function read() {
  const own = { project_id: session.value.project.id };
  const [networks, subnets, routers, ports, floating, groups] = await Promise.all([
    network.list("/networks", "networks"),
    network.list("/subnets", "subnets"),
    network.list("/routers", "routers", own),
    network.list("/ports", "ports", own),
    network.list("/floatingips", "floatingips", own),
    network.list("/security-groups", "security_groups", own),
  ]);
  const seen = networks.filter((one) => !may("admin") || isOwn(one) || one.shared || one["router:external"]);
  return { networks: byName(seen), subnets, routers: byName(routers), ports, floating, groups: byName(groups) };
}

/** Runs `work`; where that fails, what it was to complete is deleted. */
export async function orUndo(path, work) {
  try {
    await work();
  } catch (error) {
    await network.delete(path);
    throw error;
  }
}

function addNetwork({ subnets }) {
  const ranges = Array.from({ length: 170 }, (_, at) => `10.${80 + at}.0.0/24`);
  ask({
    title: t("Add a network"),
    fields: [
      { name: "name", label: t("Name") },
      { name: "cidr", label: t("Subnet"), initial: ranges.find((range) => !subnets.some((one) => one.cidr === range)) },
    ],
    async run({ name, cidr }) {
      const { id } = (await network.post("/networks", { network: { name } })).network;
      const modes = cidr.includes(":") ? { ip_version: 6 } : { ip_version: 4 };
      await orUndo(`/networks/${id}`, () => network.post("/subnets", { subnet: { network_id: id, name, cidr, ...modes } }));
    },
  });
}

const subnetOptions = ({ networks, subnets }) =>
  subnets.filter(isOwn).map((one) => [one.id, `${nameOf(networks.find(({ id }) => id === one.network_id) ?? one)}: ${one.cidr}`]);

function addRouter(data) {
  const external = options(data.networks.filter((one) => one["router:external"]));
  ask({
    title: t("Add a router"),
    fields: [
      { name: "name", label: t("Name") },
      { name: "subnet_id", label: t("Subnet"), options: subnetOptions(data) },
      { name: "network_id", label: t("External network"), options: [...external, ["", t("None")]], optional: true },
    ],
    async run({ name, subnet_id, network_id }) {
      const { id } = (await network.post("/routers", { router: { name, external_gateway_info: network_id ? { network_id } : undefined } })).router;
      await orUndo(`/routers/${id}`, () => network.put(`/routers/${id}/add_router_interface`, { subnet_id }));
    },
  });
}

function join(router, data) {
  ask({
    title: t("Attach a subnet"),
    fields: [{ name: "subnet_id", label: t("Subnet"), options: subnetOptions(data) }],
    run: (values) => network.put(`/routers/${router.id}/add_router_interface`, values),
  });
}

function removeRouter(router, interfaces) {
  confirmDelete(t("Delete this router?"), nameOf(router), async () => {
    for (const port of interfaces) await network.put(`/routers/${router.id}/remove_router_interface`, { port_id: port.id });
    await network.delete(`/routers/${router.id}`);
  });
}

function addRule({ groups }) {
  ask({
    title: t("Add an inbound rule"),
    fields: [
      { name: "security_group_id", label: t("Security group"), options: groups.map((one) => [one.id, groupName(one)]), initial: groups.find((one) => one.name === "default")?.id },
      ...ruleFields(),
    ],
    run({ security_group_id, ...values }) {
      const more = { security_group_id, direction: "ingress", ethertype: values.remote_ip_prefix.includes(":") ? "IPv6" : "IPv4" };
      return network.post("/security-group-rules", { security_group_rule: { ...ruleOf(values), ...more } });
    },
  });
}

function Lists({ data }) {
  const { networks, subnets, routers, ports, groups } = data;
  const button = (label, add) => may("member") && html`<button onClick=${() => add(data)}>${label}</button>`;
  const named = (things, id) => nameOf(things.find((one) => one.id === id) ?? { id });
  const interfacesOf = (router) => ports.filter((one) => one.device_id === router.id && one.device_owner.includes("interface"));
  const networkColumns = [
    { title: t("Name"), cell: (one) => (one["router:external"] ? nameOf(one) : marked(one)) },
    { title: t("Subnet"), cell: ({ id }) => subnets.filter((one) => one.network_id === id).map((one) => one.cidr).join(", ") },
    may("member") && buttonsColumn((one) => [
      isOwn(one) && [t("Delete"), () => confirmDelete(t("Delete this network?"), nameOf(one), () => network.delete(`/networks/${one.id}`)), "destructive"],
    ]),
  ];
  const routerColumns = [
    { title: t("Name"), cell: nameOf },
    { title: t("Connected networks"), class: "wide", cell: (one) => [one.external_gateway_info, ...interfacesOf(one)].filter(Boolean).map(({ network_id }) => named(networks, network_id)).join(", ") },
    may("member") && buttonsColumn((one) => [[t("Attach a subnet"), () => join(one, data)], [t("Delete"), () => removeRouter(one, interfacesOf(one)), "destructive"]]),
  ];
  const noNetworks = { title: t("No networks yet."), text: t("Servers on the same network can reach each other.") };
  const noRouters = { title: t("No routers yet."), text: t("A router connects networks to each other or to the LAN.") };
  return html`<div class="cards pairs">
      <${Card} title=${t("Networks")} icon="networks" actions=${button(t("Add a network"), addNetwork)}>
        <${Table} compact label=${t("Networks")} columns=${networkColumns} rows=${networks} empty=${noNetworks} />
      <//>
      <${Card} title=${t("Routers")} icon="mesh" actions=${button(t("Add a router"), addRouter)}>
        <${Table} compact label=${t("Routers")} columns=${routerColumns} rows=${routers} empty=${noRouters} />
      <//>
    </div>
    <${Card} title=${t("Firewall")} icon="firewall" actions=${button(t("Add an inbound rule"), addRule)}>
      <${Rules} groups=${groups} known=${groups} />
    <//>`;
}

export default function Networks() {
  const state = useData(["networks"], read);
  const all = servers.use().data ?? [];
  return html`<${Screen} title=${t("Networks")} same=${SAME}>
    ${loaded(state, (data) => html`${data.networks.length > 0 && html`<${Topology} ...${data} servers=${all} />`}<${Lists} data=${data} />`)}
  <//>`;
}
