"""Explains, hop by hop, whether a packet from a server would be delivered. No packet is sent."""

from __future__ import annotations

from ipaddress import ip_address

from nova0.controller.caller import Caller, service_call
from nova0.controller.errors import BadRequest, Conflict
from nova0.controller.network import bindings
from nova0.controller.network import facade as networks
from nova0.controller.network.trace import walk
from nova0.controller.network.trace.model import StoreModel
from nova0.controller.network.trace.rules import Packet, within
from nova0.controller.servers import instances
from nova0.objects.fields import one_machines
from nova0.objects.network.topology import METADATA6, WITH_PORTS, Port, Rule, protocol_of


@service_call("compute POST /net-trace", needs="reader", resource="packet_trace")
def trace(
    caller: Caller,
    *,
    server_id: str,
    address: str | None = None,
    to_server_id: str | None = None,
    ip_version: int | None = None,
    protocol: str | None = None,
    port: int | None = None,
) -> tuple[Packet, walk.Trace]:
    """Return the simulated packet and its path. The default protocol is TCP if there is a port, and otherwise ICMP."""
    if bool(address) == bool(to_server_id):
        raise BadRequest("trace: give either address or to_server_id.")

    def transaction() -> tuple[Packet, walk.Trace]:
        ports = networks.ports_of(instances.get(server_id, caller.context).uuid)
        hosts = bindings.hosts_of([one.id for one in ports])
        ports = [one for one in ports if one.id in hosts]
        if to_server_id:
            theirs = networks.ports_of(instances.get(to_server_id, caller.context).uuid)
            destination = _address_of(theirs, ports, ip_version)
        else:
            destination = _address(str(address), ip_version)
        number = _protocol(protocol, port is not None, destination)
        sender, source = _sender(ports, destination)
        packet = Packet(source=source, destination=destination, protocol=number, port=port)
        return packet, walk.trace(StoreModel(caller.context), sender, hosts[sender.id], packet, to_server_id)

    return caller.store.read(transaction)


def _address(text: str, version: int | None) -> str:
    address = ip_address(text)
    if version not in (None, address.version):
        raise BadRequest(f"address: {address} is not an IPv{version} address.")
    if not one_machines(text) or address.is_loopback or ("." in str(address) and address.version == 6):
        raise BadRequest(f"address: {address} is not a unicast address of another machine.")
    if address.version == 6 and address.is_link_local and str(address) != METADATA6:
        raise BadRequest(f"address: {address} is link-local and cannot be traced: specify a fixed IP.")
    return str(address)


def _address_of(theirs: list[Port], own: list[Port], version: int | None) -> str:
    """Choose the destination address. Prefer IPv4, and then a network that both servers are on."""
    common = {port.network_id for port in own}
    ports = sorted(theirs, key=lambda port: port.network_id not in common)
    four, six = [ip for port in ports for ip in port.ipv4], [ip for port in ports for ip in port.ipv6]
    found = {4: four, 6: six, None: four + six}[version]
    if not found:
        raise Conflict(f"The destination server has no {f'IPv{version} ' if version else ''}address.")
    return found[0]


def _protocol(name: str | None, has_port: bool, destination: str) -> int:
    name = name or ("tcp" if has_port else "icmp")
    number = protocol_of(Rule(direction="egress", ethertype="IPv6" if ":" in destination else "IPv4", protocol=name))
    if number is None or number < 0:
        raise BadRequest(
            f"protocol: {name} is unknown. Use a security group protocol name, such as tcp, udp or icmp, or a number."
        )
    if (number in WITH_PORTS) != has_port:
        raise BadRequest(f"port: {name} {'requires a port' if number in WITH_PORTS else 'does not use ports'}.")
    return number


def _sender(ports: list[Port], destination: str) -> tuple[Port, str]:
    """Choose the source as a guest would: in the destination's subnet, or else the first address with a gateway."""
    six = ":" in destination
    own = [(port, one) for port in ports for one in port.addresses if (":" in one.ip) == six]
    if not own:
        raise Conflict(f"The source server has no host or no IPv{6 if six else 4} address.")
    port, address = min(
        own, key=lambda one: (not within(destination, [f"{one[1].ip}/{one[1].prefix_length}"]), not one[1].gateway)
    )
    return port, address.ip
