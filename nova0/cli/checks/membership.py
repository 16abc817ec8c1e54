"""This machine's keys: whether they still count, where the root's lies, and whether this is still the machine they
were made on."""

from __future__ import annotations

import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

from nova0.cli.output import age
from nova0.drivers.findings import BLOCKS, OK, WARNING, Finding, Look

if TYPE_CHECKING:
    from nova0.mesh.local_client import LocalClient

CLOCKS_APART_S = 60.0


def check(look: Look) -> list[Finding]:
    if not (look.state_path / "mesh" / "node.cert").exists():
        return []
    return [*_evicted(look), _root_key(look), _machine(look), *_others(look)]


def _evicted(look: Look) -> list[Finding]:
    """Nothing where its files are not for this user to read."""
    from nova0.mesh.errors import MeshError
    from nova0.mesh.membership.roster import eviction_text
    from nova0.mesh.trust import identity
    from nova0.mesh.trust.tombstones import Tombstones
    from nova0.mesh.wire import BROKEN

    try:
        me = identity.load(look.state_path / "mesh")
        tombstone = Tombstones(me).of(me.chain)
    except (OSError, MeshError, *BROKEN):
        return []
    if tombstone is None:
        return []
    remedy = (
        "its servers are still running. To remove them, run `nova0 leave --without-controller`. To rejoin, run "
        "`nova0 token` on a controller, then `nova0 down` and `nova0 join -` here"
    )
    return [Finding("membership", BLOCKS, eviction_text(tombstone), remedy)]


def _root_key(look: Look) -> Finding:
    path = look.state_path / "mesh" / "root.key"
    roots = _roots(look)
    version = f"; the current root is version {len(roots)}" if len(roots) > 1 else ""
    if not path.exists():
        return Finding("root key", OK, f"not on this machine{version}")
    if _public(path) in roots[:-1]:
        return Finding("root key", WARNING, f"{path} is an obsolete root key{version}", f"shred -u {path}")
    return Finding("root key", OK, f"stored in {path}; keep it secret, because it controls the cluster{version}")


def _roots(look: Look) -> tuple[bytes, ...]:
    """First to present, where this machine's files may be read; what is wrong with them, the node's start says."""
    from nova0.mesh.errors import MeshError
    from nova0.mesh.trust import identity
    from nova0.mesh.wire import BROKEN

    try:
        return identity.roots_of(look.state_path / "mesh").keys
    except (OSError, MeshError, *BROKEN):
        return ()


def _public(path: Path) -> bytes:
    from nova0.mesh.trust import keys

    try:
        return keys.public_of(keys.signing_key(path))
    except (OSError, ValueError):
        return b""


def _machine(look: Look) -> Finding:
    from nova0.mesh.settings import MeshSettings
    from nova0.mesh.trust import machine

    root = str(look.root).rstrip("/")
    settings = MeshSettings(state_dir=str(look.state_path / "mesh"), host="")
    settings.dmi_file, settings.machine_id_file = root + settings.dmi_file, root + settings.machine_id_file
    differs = machine.changed(settings)
    if not differs:
        return Finding("machine", OK, "the keys were created on this machine")
    remedy = (
        "if this is a clone, run `nova0 leave --without-controller` and join again; if the disk was moved here "
        "permanently, run `nova0 node rekey`"
    )
    return Finding("machine", BLOCKS, f"the keys were created on another machine ({differs})", remedy)


def _others(look: Look) -> list[Finding]:
    """What this machine's node knows of the others; nothing where none runs."""
    from nova0.mesh import local_client
    from nova0.mesh.errors import MeshError

    for name in ("host", "controller"):
        path = look.state_path / "run" / f"mesh-{name}.sock"
        if not path.exists():
            continue
        try:
            with local_client.connect(str(path)) as node:
                members = node.members()
                clocks = _clocks(node, members)
        except MeshError:
            continue  # the next one may answer
        return [*_silent(members, look), *_copies(members), *_wrong_servers(members), *clocks]
    return []


def _silent(members: list[dict[str, Any]], look: Look) -> list[Finding]:
    """A cluster whose controllers are all away."""
    controllers = [member for member in members if "controller" in member["roles"]]
    if not controllers or any(member["status"] in ("up", "suspect") for member in controllers):
        return []
    last = min(controllers, key=lambda member: member["beat_age_s"] or float("inf"))
    last_seen = f", last seen {age(last['beat_age_s'])} ago" if last["beat_age_s"] else ""
    remedy = _recovery_advice(last["host"], [member["host"] for member in controllers], look)
    message = (
        f"{last['host']} is unreachable{last_seen}; guests keep running, and `nova0 start SERVER` and "
        "`nova0 stop SERVER` still work here"
    )
    return [Finding("controller", WARNING, message, remedy)]


def _recovery_advice(last: str, controllers: list[str], look: Look) -> str:
    """Return the way back to a working controller that loses the least, given the protection that is set up."""
    from nova0.cli.checks import redundancy
    from nova0.objects.redundancy import promotion_advice

    status = redundancy.status(look)
    if status.standby and status.standby.is_usable:
        return promotion_advice(status.lost_controller or last, status.standby.host)
    start = f"any of {', '.join(sorted(controllers))}. If all are" if controllers[1:] else f"{last}. If that machine is"
    # Only the controller and its standby know that there is one.
    promote = "" if status.standby or controllers[1:] else "run `nova0 standby promote` on its standby, or else "
    return (
        f"run `nova0 up` on {start} lost, {promote}restore a backup on another machine. Without a backup, copy the "
        f"disks you need from {look.state_path}/instances, then run `nova0 leave --without-controller`"
    )


def _clocks(node: LocalClient, members: list[dict[str, Any]]) -> list[Finding]:
    """This machine's clock against that of the controllers' machines."""
    from nova0.mesh.errors import MeshError

    here, found = members[0]["host"], []
    for member in members:
        if "controller" not in member["roles"] or member["status"] != "up" or member["host"] == here:
            continue
        try:
            ahead_s = time.time() - node.ping(member["node"])["clock_s"]
        except MeshError:
            continue  # it went away meanwhile
        if abs(ahead_s) > CLOCKS_APART_S:
            message = f"{age(abs(ahead_s))} {'ahead of' if ahead_s > 0 else 'behind'} that of {member['host']}"
            remedy = "synchronize both clocks with chrony or systemd-timesyncd"
            found.append(Finding("clocks", WARNING, message, remedy))
    return found[:1]


def _copies(members: list[dict[str, Any]]) -> list[Finding]:
    held = {m["host"]: m["quarantine"] for m in members if m["quarantine"]}
    remedy = "stop the clone, or run `nova0 down`, `nova0 node rekey` and `nova0 up` on the machine to keep"
    return [Finding("copies", WARNING, f"{host}: {why}", remedy) for host, why in held.items()]


def _wrong_servers(members: list[dict[str, Any]]) -> list[Finding]:
    """Who offers what its certificate does not let it answer."""
    from nova0 import rpcapi
    from nova0.mesh.surface import declared

    rpcapi.surfaces()
    found = []
    for m in members:
        if topics := m.get("wrong_topics"):
            users = m["node"].partition("/")[2].startswith("user-")
            name, known = m["node"] if users else m["host"], users or any(declared(topic) for topic in topics)
            asked = "check for a newer nova0 version or a custom topic (nova0 token --topic); otherwise run "
            message = f"{m['node']} offers {', '.join(topics)} without permission, so those calls are not sent to it"
            remedy = f"{'' if known else asked}nova0 evict {name}"
            found.append(Finding("wrong server", WARNING, message, remedy))
    return found
