"""What hosts reported of themselves, as this controller's store has it, else what this host says: one that cannot be
read takes out its host, and what a host cannot mend by itself waits for a person."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress

import msgspec

from nova0.cli.checks import firewall, tunnels
from nova0.cli.failure import Failure
from nova0.drivers.findings import OK, WARNING, Finding, Look
from nova0.objects.host import FIREWALL_BLOCKS, HostState

MOST = 8  # troubles of one host that are shown


def check(look: Look) -> list[Finding]:
    """Where no store is, or none that this user may read, of this machine alone."""
    from nova0.controller.db import access
    from nova0.controller.volume.health import FAILED_POOL_REMEDY
    from nova0.mesh.trust.identity import joined_as

    try:
        with access.snapshot(look.state_path) as store:
            rows = store.rows("SELECT host, state FROM host ORDER BY host")
        hosts = len(rows)
    except (Failure, OSError):
        rows, hosts = _own(look)
    found, states = [], []
    # The firewall check has just tested this machine, and the host's report can be some seconds older.
    tested_here = joined_as(look.state_path / "mesh") if firewall.can_test(look) else ""
    for host, state in rows:
        try:
            host_state = msgspec.json.decode(state, type=HostState)
            states.append(host_state)
            found += [
                Finding("guests", WARNING, f"{host}: {one.what}", one.remedy)
                for one in host_state.troubles[:MOST]
                if not (one.what.startswith(FIREWALL_BLOCKS) and host == tested_here)
            ]
            if more := host_state.troubles[MOST:]:
                found.append(Finding("guests", WARNING, f"{host}: {len(more)} more health issues", "see its log"))
            found += [
                Finding("volumes", WARNING, f"{host}: {pool.trouble}", FAILED_POOL_REMEDY)
                for pool in host_state.pools
                if pool.trouble
            ]
        except (msgspec.MsgspecError, ValueError, TypeError) as error:
            remedy = f"check the log on {host} and fix the cause; if the host is lost, run `nova0 evict {host}`"
            what = f"{host}: its report cannot be read ({error}), so no servers are scheduled there"
            found.append(Finding("hosts", WARNING, what, remedy))
    if hosts > 1 and (look.networks or any(state.underlay for state in states)):
        found += tunnels.privacy(states)
    return found + unlike(states) + unprotected(states) + unbridgeable(states, look)


def unbridgeable(states: list[HostState], look: Look) -> list[Finding]:
    """Say why hosts cannot bridge servers to a physical network. It is a warning only if a flat network uses that."""
    from nova0.controller.db import access

    obstacles = [(state.host, *item) for state in states for item in state.carries.unbridgeable.items()]
    used: set[str] = set()
    if obstacles:
        with suppress(Failure, OSError), access.snapshot(look.state_path) as store:
            used = {name for (name,) in store.rows("SELECT physical_network FROM network WHERE vlan = 0")}
    findings = []
    for host, name, why in obstacles:
        level, need = (WARNING, "") if name in used else (OK, " (only flat networks and `--dhcp` need that)")
        findings.append(Finding("LAN bridge", level, f"{host} cannot bridge {name}{need}: {why.what}", why.remedy))
    return findings


def unlike(states: list[HostState]) -> list[Finding]:
    """The odd boxes: those that keep guests from migrating, or keep features of the processor from all."""
    from nova0.controller.scheduler.hosts import compatibility

    families: dict[tuple[str, ...], list[HostState]] = {}
    for state in states:
        families.setdefault(compatibility.family(state), []).append(state)
    found = []
    for number, (family, hosts) in enumerate(sorted(families.items(), key=lambda item: -len(item[1]))):
        if number:
            what = f"{_names(hosts)}: {' '.join(filter(None, family))}, unlike most hosts"
            found.append(
                Finding(
                    "hosts",
                    WARNING,
                    what,
                    "live migration to or from other hosts is not possible: use `nova0 migrate SERVER --cold`",
                )
            )
        newest = max(hosts, key=lambda host: host.hypervisor_version)
        if older := [host for host in hosts if compatibility.version(host) != compatibility.version(newest)]:
            what = f"{_names(older)}: older than {compatibility.version(newest)} of {newest.host}"
            found.append(
                Finding(
                    "hosts", WARNING, what, "upgrade QEMU on these hosts to allow live migration from the newer host"
                )
            )
        for odd, gain in compatibility.gains([host for host in hosts if host.hardware.cpu_mode == "baseline"]):
            what = f"{_names(odd)}: prevents new servers on all hosts from using {compatibility.named(gain)}"
            remedy = (
                "to exclude the host, set cpu_mode = host-model in [libvirt] there; new servers then cannot migrate "
                "to it"
            )
            found.append(Finding("processors", WARNING, what, remedy))
    return found


def unprotected(states: list[HostState]) -> list[Finding]:
    """Hosts whose servers expect to outlive them, and would not."""
    from nova0.config import CONF
    from nova0.controller.hosts import fence_command  # noqa: F401  (it declares what is read here)

    found, sharing = [], Counter(state.shared_storage for state in states)
    if alone := [one for one in states if one.shared_storage and sharing[one.shared_storage] == 1 and len(states) > 1]:
        what = f"{_names(alone)}: no other host has the same shared storage"
        found.append(Finding("hosts", WARNING, what, "mount it on others, and set shared_storage_path there"))
    if not CONF.fence_command and (unfenced := [one for one in states if one.need_fencing]):
        what = f"{_names(unfenced)}: servers there opt into automatic evacuation, which needs fencing"
        found.append(Finding("hosts", WARNING, what, "set self_fence_s there, or fence_command on the controller"))
    return found


def _names(hosts: list[HostState]) -> str:
    return ", ".join(host.host for host in hosts[:MOST]) + (" and more" if len(hosts) > MOST else "")


def _own(look: Look) -> tuple[list[tuple[str, bytes]], int]:
    """This host and its state, and how many hosts there are, as its process says; nothing where none runs."""
    from nova0.mesh import local_client
    from nova0.mesh.errors import MeshError

    try:
        with local_client.connect(str(look.state_path / "run/mesh-host.sock")) as node:
            members = node.members()
            host, hosts = members[0]["host"], {one["host"] for one in members if "host" in one["roles"]}
            return [(host, msgspec.json.encode(node.call(f"compute@{host}", "host_state")))], len(hosts)
    except MeshError:
        return [], 0
