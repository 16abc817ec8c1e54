// The inbound rules of security groups, for a project or for one server.
import { may, network } from "../api.js";
import { confirmDelete, FieldError } from "../dialog.js";
import { nameOf } from "../format.js";
import { t } from "../language.js";
import { servers } from "../live.js";
import { buttonsColumn, Table } from "../table.js";
import { html } from "../view.js";

const ownerOf = (group) => servers.value.data?.find((one) => group.name === `server-${one.id}`);
/** Returns a group's name, or for the group of a single server that server's name. */
export const groupName = (group) => (ownerOf(group) ? t("Only {name}", ownerOf(group)) : nameOf(group));

export const ruleFields = () => [
  { name: "protocol", label: t("Protocol"), options: [["tcp", "TCP"], ["udp", "UDP"], ["icmp", t("ICMP (ping)")]] },
  { name: "ports", label: t("Ports"), placeholder: "8000-8080", hint: t("Enter a port or a range, or leave this empty for all ports."), optional: true },
  { name: "remote_ip_prefix", label: t("Source"), initial: "0.0.0.0/0" },
];

/** Converts the values of `ruleFields` to the attributes of a rule. Throws FieldError. */
export function ruleOf({ protocol, ports, remote_ip_prefix }) {
  if (!ports.trim()) return { protocol, remote_ip_prefix };
  if (protocol === "icmp") throw new FieldError("ports", t("ICMP has no ports. Leave this empty."));
  const [, first, last = first] = /^\s*(\d+)\s*(?:-\s*(\d+)\s*)?$/.exec(ports) ?? [];
  const [port_range_min, port_range_max] = [Number(first), Number(last)];
  if (!(port_range_min >= 1 && port_range_min <= port_range_max && port_range_max <= 65535)) {
    throw new FieldError("ports", t("Enter a port from 1 to 65535, or a range such as 8000-8080."));
  }
  return { protocol, remote_ip_prefix, port_range_min, port_range_max };
}

const protocolOf = (rule) => `${rule.protocol?.toUpperCase() ?? t("all")}${rule.ethertype === "IPv6" ? " (IPv6)" : ""}`;
const portsOf = ({ port_range_min: first, port_range_max: last }) => (first == null ? t("all") : first === last ? first : `${first}-${last}`);

/** Lists the inbound rules of `groups`. `known` holds the groups that a rule may name as its source. */
export function Rules({ groups, known, brief }) {
  servers.use();
  const rules = groups.flatMap((group) => group.security_group_rules.filter((one) => one.direction === "ingress").map((rule) => ({ ...rule, group })));
  function sourceOf({ remote_group_id: id, remote_address_group_id, remote_ip_prefix: prefix }) {
    if (id) return t("Group {name}", { name: groupName(known.find((one) => one.id === id) ?? { id }) });
    return remote_address_group_id ?? (!prefix || prefix.endsWith("/0") ? t("anywhere") : prefix);
  }
  function remove(rule) {
    const text = html`<p>${protocolOf(rule)}, ${portsOf(rule)}, ${sourceOf(rule)}</p>
      ${!ownerOf(rule.group) && html`<p>${t("This affects every server in the security group {name}.", rule.group)}</p>`}`;
    confirmDelete(t("Delete this rule?"), text, () => network.delete(`/security-group-rules/${rule.id}`));
  }
  const columns = [
    { title: t("Protocol"), cell: protocolOf },
    { title: t("Ports"), cell: portsOf },
    { title: t("Source"), class: "main", cell: sourceOf },
    { title: t("Security group"), class: "wide", cell: (one) => groupName(one.group) },
    may("member") && buttonsColumn((one) => [[t("Delete"), () => remove(one), "destructive"]]),
  ];
  const empty = { title: t("No inbound rules."), text: t("All incoming connections are blocked.") };
  return html`<${Table} compact brief=${brief} label=${t("Inbound rules")} columns=${columns} rows=${rules} empty=${empty} />`;
}
