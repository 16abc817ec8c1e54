"""Creates and updates ports. port_removal.py deletes them."""

from __future__ import annotations

from functools import cache, partial
from typing import Any, NamedTuple

from msgspec import structs

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import FixedAddressRow, NetworkRow, PortRow, RbacPolicyRow
from nova0.controller.db.store import commits_first
from nova0.controller.network import addresses, allocation, bindings, port_owners, quotas, resources, revision, sharing
from nova0.controller.network.extensions import dns, ipv6, port_extras
from nova0.controller.network.routing import floating, router_ports
from nova0.controller.network.service import access, networks, port_checks, qos_policies
from nova0.controller.network.service.arguments import Precondition, or_default, unconditional
from nova0.controller.network.service.host_updates import notify_hosts
from nova0.controller.network.service.port_specs import PortChanges, PortSpec

MAX_FIXED_IPS = 5  # Neutron's default max_fixed_ips_per_port.
_EXTRAS = {"allowed_address_pairs", "extra_dhcp_opts", "dns_name", "dns_domain", "qos_policy_id"}
_IN_METADATA = {"security_groups", "port_security_enabled", "fixed_ips"}


class Port(NamedTuple):
    row: PortRow
    fixed_ips: list[FixedAddressRow]
    status: str
    host: str  # The host of the active binding. It is empty unless the caller is an admin.
    dns_names: tuple[str, ...]
    network_qos_policy_id: str | None


@service_call("network GET /ports", needs="reader", resource="port")
def visible(caller: Caller) -> Any:
    # The second condition keeps the database from paging by the project's index, so it is added only where needed.
    project_id = caller.context.project_id
    has_guests = not caller.context.is_admin and caller.store.read(lambda: sharing.shares_a_network(project_id))
    return access.visible(caller, PortRow, *([sharing.ports_on_networks_of(project_id)] if has_guests else []))


@service_call("network GET /ports/{id}", needs="reader", resource="port")
def get(caller: Caller, id: str) -> Port:
    return caller.store.read(lambda: describe(caller, [_find(caller, id)])[0])


def _find(caller: Caller, id: str) -> PortRow:
    return access.find(caller, PortRow, id, "Port", sharing.ports_on_networks_of(caller.context.project_id))


def describe(caller: Caller, rows: list[PortRow]) -> list[Port]:
    """Read the addresses, hosts and DNS names of several ports together."""
    ids = [row.id for row in rows]
    fixed: dict[str, list[FixedAddressRow]] = {}
    for one in FixedAddressRow.select().where(FixedAddressRow.port_id.in_(ids)).order_by(FixedAddressRow.id):
        commits_first()
        fixed.setdefault(one.port_id, []).append(one)
    hosts = bindings.hosts_of(ids) if caller.context.is_admin else {}
    names = dns.of_ports(rows)
    read = NetworkRow.select(NetworkRow.id, NetworkRow.qos_policy_id, NetworkRow.admin_state_up)
    read = read.where(NetworkRow.qos_policy_id.is_null(False) | ~NetworkRow.admin_state_up)
    unusual = list(read.where(NetworkRow.id.in_({row.network_id for row in rows})))
    policies = {one.id: one.qos_policy_id for one in unusual}
    down = {one.id for one in unusual if not one.admin_state_up}
    ports = []
    for row in rows:
        commits_first()
        ports.append(
            Port(
                row=row,
                fixed_ips=fixed.get(row.id, []),
                status=row.shown_status(row.network_id not in down),
                host=hosts.get(row.id, ""),
                dns_names=names.get(row.id, ()),
                network_qos_policy_id=policies.get(row.network_id),
            )
        )
    return ports


@service_call("network POST /ports", needs="member", resource="port")
def create(caller: Caller, *specs: PortSpec) -> list[Port]:
    def transaction() -> tuple[list[str], list[Port]]:
        known: addresses.Used = {}
        network_of = cache(partial(networks.find, caller))
        rows = [_insert(caller, network_of(spec.network_id), spec, known) for spec in specs]
        return revision.ports_changed(rows), describe(caller, rows)

    affected, created = caller.store.write(transaction)
    notify_hosts(caller, affected)
    return created


def _insert(caller: Caller, network: NetworkRow, spec: PortSpec, known: addresses.Used) -> PortRow:
    sharing.check_plugs_into(network, caller.context)
    port_checks.check_admin_attributes(caller, spec)
    port_checks.check_device(spec)
    project_id = access.owner(caller, spec.project_id, spec.tenant_id)
    quotas.check(resources.PORT, project_id)
    secure = or_default(spec.port_security_enabled, network.port_security_enabled)
    port_checks.check_owner_attributes(caller, network, spec)
    groups = port_checks.groups_for(caller, project_id, spec.security_groups, secure)
    values = spec.given("name", "description", "device_id", "device_owner")
    if spec.tags:
        values["tags"] = sorted(set(spec.tags))
    if spec.mac_address:
        values["mac_address"] = port_checks.free_mac(network.id, spec.mac_address)
    row = allocation.port(
        network,
        fixed=or_default(spec.fixed_ips, [{}]),
        known=known,
        project_id=project_id,
        admin_state_up=or_default(spec.admin_state_up, True),
        security_groups=groups,
        port_security_enabled=secure,
        named_host=spec.host or "",
        binding_profile=spec.profile or {},
        **values,
    )
    if spec.given(*_EXTRAS):
        _apply_extras(caller, network, row, spec)
        row.save()
    return row


@service_call("network PUT /ports/{id}", needs="member", resource="port")
def update(caller: Caller, id: str, spec: PortChanges, *, precondition: Precondition = unconditional) -> Port:
    keeps_addresses = spec.fixed_ips is not None and _must_keep_addresses(caller, id)

    def transaction() -> tuple[list[str], list[Port]]:
        row = access.owned(caller, _find(caller, id), "Port")
        precondition(row)
        changes = (
            structs.replace(spec, mac_address=allocation.new_mac(row.network_id)) if spec.mac_address == "" else spec
        )
        router_ports.check_update(row, changes.given())
        router_ports.check_device_update(row, changes.given())
        before = list(row.security_groups)
        port_checks.check_admin_attributes(caller, changes)
        port_checks.check_attached(row, changes)
        port_checks.check_device(changes, row)
        kept = {one.ip_address for one in _fixed(id)} if keeps_addresses else set()
        _apply(caller, row, changes)
        if kept and not kept <= {one.ip_address for one in _fixed(id)}:
            message = f"fixed_ips: the host of port {id} is unreachable and may still use its addresses. Retry later."
            raise errors.Conflict(message, "PortInUse")
        row.revision, row.updated_at = row.revision + 1, now()
        row.save()
        floating.check_targets(id)
        return revision.ports_changed([row], before), describe(caller, [row])

    affected, [changed] = caller.store.write(transaction)
    notify_hosts(caller, affected)
    if spec.given(*_IN_METADATA) and changed.row.server_id:
        caller.services.guests.update_metadata(changed.row.device_id)
    return changed


@service_call("network PUT /ports/{id}", needs="member", resource="port")
@transactional
def set_deleted_with_server(caller: Caller, id: str, is_deleted: bool) -> PortRow:
    """Choose whether a port is deleted or only unbound when it leaves its server, and return the port."""
    row = access.owned(caller, _find(caller, id), "Port")
    if row.made_by_us != is_deleted:
        row.made_by_us, row.revision, row.updated_at = is_deleted, row.revision + 1, now()
        row.save(only=["made_by_us", "revision", "updated_at"])
    return row


def _must_keep_addresses(caller: Caller, id: str) -> bool:
    """Return whether another project could get a freed address of the port before the port's host stops using it."""

    def host_if_shared() -> str | None:
        is_shared = RbacPolicyRow.where("object_id = ? LIMIT 1", _find(caller, id).network_id)
        return bindings.hosts_of([id]).get(id) if is_shared else None

    host = caller.store.read(host_if_shared)
    return host is not None and not caller.services.hosts.status_of(host).alive


def _apply(caller: Caller, row: PortRow, spec: PortChanges) -> None:
    network = NetworkRow.known("id", row.network_id)
    port_checks.check_owner_attributes(caller, network, spec)
    spec.copy_to(row, "name", "description", "device_id", "device_owner", "admin_state_up", "port_security_enabled")
    mac = spec.mac_address or row.mac_address
    if other_mac := mac != row.mac_address:
        row.mac_address = port_checks.free_mac(row.network_id, mac)
    if spec.profile is not None:
        row.binding_profile = spec.profile
    if spec.host is not None and caller.context.is_admin and not row.server_id:
        row.named_host = spec.host
    groups = or_default(spec.security_groups, row.security_groups)
    row.security_groups = port_checks.groups_for(caller, row.project_id, groups, row.port_security_enabled)
    _apply_extras(caller, network, row, spec)
    if spec.fixed_ips is not None and row.device_owner not in (*router_ports.OWNERS, *port_owners.appliances()):
        _readdress(row, spec.fixed_ips)
    elif other_mac and any(map(ipv6.is_automatic, allocation.subnets_of(row.network_id))):
        _readdress(row, [{"ip_address": one.ip_address} for one in _fixed(row.id)])


def _apply_extras(caller: Caller, network: NetworkRow, row: PortRow, spec: PortChanges) -> None:
    if spec.allowed_address_pairs is not None:
        row.allowed_address_pairs = port_extras.pairs(network, row.mac_address, spec.allowed_address_pairs)
    if row.allowed_address_pairs and not row.port_security_enabled:
        raise errors.Conflict(
            "allowed_address_pairs: Port Security must be enabled in order to have allowed address pairs on a port.",
            "AddressPairAndPortSecurityRequired",
        )
    row.extra_dhcp_opts = port_extras.options(row.extra_dhcp_opts, spec.extra_dhcp_opts or [])
    if spec.dns_name is not None and spec.dns_name != row.dns_name:
        row.dns_name = dns.checked_name(spec.dns_name, network, row.project_id)
    if spec.dns_domain is not None:
        row.dns_domain = dns.checked_domain(spec.dns_domain)
    if row.dns_name and row.dns_domain:
        dns.check_published(row.dns_name, row.dns_domain)
    row.qos_policy_id = qos_policies.resolve(caller, spec.qos_policy_id, row.qos_policy_id)


def _readdress(row: PortRow, fixed: list[dict[str, str]]) -> None:
    """Replace the port's addresses. An entry without an address reuses a current one; SLAAC addresses are derived."""
    automatic = {subnet.id for subnet in allocation.subnets_of(row.network_id) if ipv6.is_automatic(subnet)}
    has = _fixed(row.id)
    derived = {one.ip_address: {"subnet_id": one.subnet_id} for one in has if one.subnet_id in automatic}
    named = [normalized(one.get("ip_address", "")) for one in fixed]
    spare = [one for one in has if one.ip_address not in named and one.subnet_id not in automatic]
    wanted = [dict(derived.get(address, one)) for address, one in zip(named, fixed, strict=True)]
    for one in sorted(wanted, key=lambda one: "subnet_id" not in one):
        kept = next((had for had in spare if one.get("subnet_id", had.subnet_id) == had.subnet_id), None)
        if kept and "ip_address" not in one:
            one["ip_address"] = kept.ip_address
            spare.remove(kept)
    addresses.give_back([row.id])
    allocation.give_addresses(row, wanted)


def _fixed(port_id: str) -> list[FixedAddressRow]:
    return list(FixedAddressRow.select().where(FixedAddressRow.port_id == port_id).order_by(FixedAddressRow.id))


def normalized(address: str) -> str:
    """Return an address in its stored form, or unchanged if it is invalid."""
    try:
        return addresses.canonical("fixed_ips", address)
    except errors.BadRequest:
        return address
