"""Why a packet from a server would pass or be dropped, hop by hop. Nothing is sent."""

from __future__ import annotations

from dataclasses import asdict
from ipaddress import ip_address
from typing import Any

from nova0.controller.api import validation as v
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute import instances
from nova0.controller.errors import BadRequest, Conflict
from nova0.controller.network import bindings
from nova0.controller.network import facade as networks
from nova0.controller.network.trace import walk
from nova0.controller.network.trace.model import StoreModel
from nova0.controller.network.trace.rules import Packet, within
from nova0.objects.fields import one_machines
from nova0.objects.network.topology import METADATA6, WITH_PORTS, Port, Rule, protocol_of

_FIELDS = {
    "server_id": v.UUID,
    "address": v.IP,
    "to_server_id": v.UUID,
    "ip_version": {"enum": [4, 6]},
    "protocol": {"type": "string", "minLength": 1, "maxLength": 16, "pattern": v.PRINTABLE},
    "port": {"type": "integer", "minimum": 1, "maximum": 65535},
}


@route("POST", "/net-trace", needs="reader", also=(409,), body=v.wrapped("trace", _FIELDS, ["server_id"]))
def trace(request: Request) -> dict[str, Any]:
    """To `address`, or to `to_server_id` at its address of `ip_version`. Without `protocol` it is TCP where there is a
    `port`, else a ping. Only an administrator is shown hosts, and what other projects have."""
    wanted = request.body["trace"]
    to_server = wanted.get("to_server_id")
    if ("address" in wanted) == bool(to_server):
        raise BadRequest("trace: give either address or to_server_id.")

    def closure() -> dict[str, Any]:
        ports = networks.ports_of(instances.get(wanted["server_id"], request.context).uuid)
        hosts = bindings.hosts_of([port.id for port in ports])
        ports = [port for port in ports if port.id in hosts]
        if to_server:
            theirs = networks.ports_of(instances.get(to_server, request.context).uuid)
            destination = _address_of(theirs, ports, wanted.get("ip_version"))
        else:
            destination = _address(wanted["address"], wanted.get("ip_version"))
        protocol = _protocol(wanted, destination)
        port, source = _sender(ports, destination)
        packet = Packet(source=source, destination=destination, protocol=protocol, port=wanted.get("port"))
        found = walk.trace(StoreModel(request.context), port, hosts[port.id], packet, to_server)
        sent = {"source": source, "destination": destination, "protocol": packet.name, "port": packet.port}
        return sent | asdict(found)

    return {"trace": request.store.read(closure)}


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
    """IPv4 before IPv6, and one on a common network before others."""
    common = {port.network_id for port in own}
    ports = sorted(theirs, key=lambda port: port.network_id not in common)
    four, six = [ip for port in ports for ip in port.ipv4], [ip for port in ports for ip in port.ipv6]
    found = {4: four, 6: six, None: four + six}[version]
    if not found:
        raise Conflict(f"The destination server has no {f'IPv{version} ' if version else ''}address.")
    return found[0]


def _protocol(wanted: dict[str, Any], destination: str) -> int:
    name = wanted.get("protocol") or ("tcp" if "port" in wanted else "icmp")
    number = protocol_of(Rule(direction="egress", ethertype="IPv6" if ":" in destination else "IPv4", protocol=name))
    if number is None or number < 0:
        raise BadRequest(
            f"protocol: {name} is unknown. Use a security group protocol name, such as tcp, udp or icmp, or a number."
        )
    if (number in WITH_PORTS) != ("port" in wanted):
        raise BadRequest(f"port: {name} {'requires a port' if number in WITH_PORTS else 'does not use ports'}.")
    return number


def _sender(ports: list[Port], destination: str) -> tuple[Port, str]:
    """As a guest chooses: by the subnet of the destination, else the first with a gateway."""
    six = ":" in destination
    own = [(port, one) for port in ports for one in port.addresses if (":" in one.ip) == six]
    if not own:
        raise Conflict(f"The source server has no host or no IPv{6 if six else 4} address.")
    port, address = min(
        own, key=lambda one: (not within(destination, [f"{one[1].ip}/{one[1].prefix_length}"]), not one[1].gateway)
    )
    return port, address.ip
