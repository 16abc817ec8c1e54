import { may, network, session } from "../api.js";
import { ask } from "../dialog.js";
import { byName, nameOf, options } from "../format.js";
import { t } from "../language.js";
import { servers, useData } from "../live.js";
import { html } from "../view.js";
import { buttonsColumn, Card, loaded, Screen, Table } from "../widgets.js";
import { isOwn, marked } from "./server/choices.js";
import { Topology } from "./topology.js";

const SAME = {
  openstack: ["openstack network list", "openstack router list", "openstack security group rule list"],
  nova0: ["# nova0 net trace SERVER ADDRESS"],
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

const confirmDelete = (title, text, run) => ask({ title, text, confirm: t("Delete"), danger: true, run });

/** Runs `work`; where that fails, what it was to complete is deleted. */
async function orUndo(path, work) {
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
      { name: "cidr", label: t("CIDR"), initial: ranges.find((range) => !subnets.some((one) => one.cidr === range)) },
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
      { name: "security_group_id", label: t("Security group"), options: options(groups), initial: groups.find((one) => one.name === "default")?.id },
      { name: "protocol", label: t("Protocol"), options: ["tcp", "udp", "icmp"].map((one) => [one, one]) },
      { name: "ports", label: t("Ports"), placeholder: "8000-8080", pattern: "\\d+(-\\d+)?", hint: t("Enter a port or a range, or leave this empty for all ports."), optional: true },
      { name: "remote_ip_prefix", label: t("Source"), initial: "0.0.0.0/0" },
    ],
    run({ ports, ...rule }) {
      const [least, most = least] = ports && rule.protocol !== "icmp" ? ports.split("-").map(Number) : [null];
      const more = { direction: "ingress", ethertype: rule.remote_ip_prefix.includes(":") ? "IPv6" : "IPv4", port_range_min: least, port_range_max: most };
      return network.post("/security-group-rules", { security_group_rule: { ...rule, ...more } });
    },
  });
}

function Lists({ data }) {
  const { networks, subnets, routers, ports, groups } = data;
  const button = (label, add) => may("member") && html`<button onClick=${() => add(data)}>${label}</button>`;
  const named = (things, id) => nameOf(things.find((one) => one.id === id) ?? { id });
  const interfacesOf = (router) => ports.filter((one) => one.device_id === router.id && one.device_owner.includes("interface"));
  const rules = groups.flatMap((group) => group.security_group_rules.filter((one) => one.direction === "ingress"));
  const range = ({ port_range_min: least, port_range_max: most }) => (least == null ? t("all") : least === most ? least : `${least}-${most}`);
  const networkColumns = [
    { title: t("Name"), cell: marked },
    { title: t("CIDR"), cell: ({ id }) => subnets.filter((one) => one.network_id === id).map((one) => one.cidr).join(", ") },
    may("member") && buttonsColumn((one) => [
      isOwn(one) && [t("Delete"), () => confirmDelete(t("Delete this network?"), nameOf(one), () => network.delete(`/networks/${one.id}`))],
    ]),
  ];
  const routerColumns = [
    { title: t("Name"), cell: nameOf },
    { title: t("Connected networks"), class: "wide", cell: (one) => [one.external_gateway_info, ...interfacesOf(one)].filter(Boolean).map(({ network_id }) => named(networks, network_id)).join(", ") },
    may("member") && buttonsColumn((one) => [[t("Attach a subnet"), () => join(one, data)], [t("Delete"), () => removeRouter(one, interfacesOf(one))]]),
  ];
  const from = (one) => (one.remote_group_id ? named(groups, one.remote_group_id) : (one.remote_address_group_id ?? one.remote_ip_prefix ?? t("anywhere")));
  const ruleColumns = [
    { title: t("Security group"), cell: (one) => named(groups, one.security_group_id) },
    { title: t("Protocol"), cell: (one) => `${one.protocol ?? t("all")} (${one.ethertype})` },
    { title: t("Ports"), cell: range },
    { title: t("Source"), cell: from },
    may("member") && buttonsColumn((one) => [[t("Delete"), () =>
      confirmDelete(t("Delete this rule?"), `${one.protocol ?? t("all")}, ${range(one)}, ${from(one)}`, () => network.delete(`/security-group-rules/${one.id}`))]]),
  ];
  return html`<div class="cards">
      <${Card} title=${t("Networks")} actions=${button(t("Add a network"), addNetwork)}>
        <${Table} label=${t("Networks")} columns=${networkColumns} rows=${networks} empty=${t("None")} />
      <//>
      <${Card} title=${t("Routers")} actions=${button(t("Add a router"), addRouter)}>
        <${Table} label=${t("Routers")} columns=${routerColumns} rows=${routers} empty=${t("None")} />
      <//>
    </div>
    <${Card} title=${t("Inbound rules")} actions=${button(t("Add an inbound rule"), addRule)}>
      <${Table} label=${t("Inbound rules")} columns=${ruleColumns} rows=${rules} empty=${t("No issues.")} />
    <//>`;
}

export default function Networks() {
  const state = useData(["networks"], read);
  const all = servers.use().data ?? [];
  return html`<${Screen} title=${t("Networks")} same=${SAME}>
    ${loaded(state, (data) => html`${data.networks.length > 0 && html`<${Topology} ...${data} servers=${all} />`}<${Lists} data=${data} />`)}
  <//>`;
}
