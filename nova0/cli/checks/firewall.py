"""Check with packets whether another program's firewall blocks guest traffic or the ports that other hosts need."""

from __future__ import annotations

import ipaddress
import json
import os
from dataclasses import dataclass, field
from pathlib import Path

from nova0.cli.checks import ports
from nova0.drivers.findings import OK, WARNING, Finding, Look
from nova0.host.network import forwarding, links
from nova0.host.network.firewall import monitor, probe
from nova0.host.network.requirements import ENVIRONMENT
from nova0.objects.errors import NetworkError
from nova0.system import programs

REMEDY = "run `nova0 doctor --fix` (see docs/how-to/firewalls.md)"


@dataclass
class Result:
    """The outcome of the packet tests. `nic` is the interface on which the ports were tested."""

    findings: list[Finding] = field(default_factory=list)
    blocked: list[str] = field(default_factory=list)
    closed: list[ports.Range] = field(default_factory=list)
    nic: probe.Nic | None = None


def check(look: Look) -> list[Finding]:
    return test(look).findings


def can_test(look: Look) -> bool:
    return look.networks and look.root == Path("/") and os.geteuid() == 0 and all(map(look.program, ("ip", "nft")))


def test(look: Look) -> Result:
    """Run the packet tests. The result is empty without root, and on a machine whose servers are simulated."""
    result = Result()
    if can_test(look):
        result.findings += [_guest_traffic(result), *_ports(look, result), *_dropped_between_nics()]
    return result


def _guest_traffic(result: Result) -> Finding:
    try:
        result.blocked = probe.blocked_paths("this host")
    except NetworkError as error:
        return Finding("firewall", WARNING, f"not tested ({error.message})", "see docs/how-to/firewalls.md")
    if result.blocked:
        return Finding("firewall", WARNING, monitor.describe(result.blocked), REMEDY)
    return Finding("firewall", OK, "test packets passed between guests and to the outside")


def _ports(look: Look, result: Result) -> list[Finding]:
    address = ipaddress.ip_address(_own_address(look))
    if address.is_loopback:
        return []
    needed = ports.needed(look)
    try:
        result.nic = nic = _nic_with(str(address))
        closed = probe.closed_ports("this host", nic, [port for one in needed for port in _samples(one)])
    except NetworkError as error:
        found = f"not tested ({error.message}); other hosts need {ports.listed(needed)}"
        return [Finding("firewall ports", OK, found)]
    result.closed = [one for one in needed if any(port in closed for port in _samples(one))]
    where = f"{nic.address.network} on {nic.name}"
    if result.closed:
        found = f"closed to {where}: {ports.listed(result.closed)}; a cloud of several machines needs them"
        return [Finding("firewall ports", WARNING, found, REMEDY)]
    return [Finding("firewall ports", OK, f"open to {where}: {ports.listed(needed)}")]


def _samples(ports_: ports.Range) -> list[probe.Port]:
    """Return every port of a short range, and both ends of a long one."""
    numbers = range(ports_.first, ports_.last + 1)
    return [probe.Port(ports_.protocol, n) for n in (numbers if len(numbers) <= 32 else (numbers[0], numbers[-1]))]


def _own_address(look: Look) -> str:
    """Return the address that this machine gives to other hosts."""
    from nova0.cli.machine import processes, role
    from nova0.config import CONF
    from nova0.mesh.settings import MeshSettings
    from nova0.mesh.transport.addresses import own_address
    from nova0.processes import node_options  # noqa: F401  (it declares the options that are read here)

    stored = role.load(look.state_path)
    options = stored.environment if stored else {}
    advertise = (processes.facts(look.state_path, "controller") or {}).get("address") or (
        options.get("NOVA0_MESH__ADVERTISE") or CONF.mesh.advertise or options.get("NOVA0_MY_IP") or CONF.my_ip
    )
    listen = options.get("NOVA0_MESH__LISTEN", CONF.mesh.listen)
    return own_address(MeshSettings(state_dir="", host="", process="host", listen=listen, advertise=advertise or ""))


def _nic_with(address: str) -> probe.Nic:
    for device in links.look("this host", "").others:
        for own in map(ipaddress.ip_interface, device.addresses):
            if isinstance(own, ipaddress.IPv4Interface) and str(own.ip) == address:
                return probe.Nic(device.name, own)
    raise NetworkError(f"{address} is not an IPv4 address of a local interface")


def _dropped_between_nics() -> list[Finding]:
    """Report packets that nova0 did not route between physical NICs, in case the operator wants them routed."""
    listing = programs.run(["nft", "-j", "-t", "list", "ruleset", "ip"], env=ENVIRONMENT).stdout
    rules = [item["rule"] for item in json.loads(listing or "{}").get("nftables", []) if "rule" in item]
    ours = [rule for rule in rules if rule["table"].startswith("nova0_") and rule["chain"] == forwarding.CHAIN]
    dropped = sum(part["counter"]["packets"] for rule in ours for part in rule["expr"] if "counter" in part)
    found = f"nova0 dropped {dropped} packets between physical NICs; docs/how-to/firewalls.md shows how to allow them"
    return [Finding("routing", OK, found)] if dropped else []
