"""`nova0 destroy`, step by step: counted, asked, servers through the API, then what is left on this machine."""

from __future__ import annotations

import argparse
import contextlib
import time
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from nova0.cli.asking import confirm
from nova0.cli.cloud import clouds
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.cluster import held_guests, take_down
from nova0.cli.failure import Failure
from nova0.cli.machine import mesh_door, processes, settings, state
from nova0.cli.machine import role as roles
from nova0.config import CONF
from nova0.controller.db import access
from nova0.mesh.errors import MeshError
from nova0.system.crashpoints import crash_point

SERVERS_GONE_WITHIN_S = 60.0


@dataclass(frozen=True)
class Counted:
    """What the store holds."""

    servers: list[str]  # names
    projects: int  # that have servers
    elsewhere: list[str]  # other hosts
    resources: str  # This lists the resources of all projects.


def destroy(args: argparse.Namespace) -> int:
    """Exit code of `nova0 destroy`."""
    state_path = Path(settings.load(args).state_path)
    if not state_path.exists():
        if not args.quiet:
            print(f"there is no cloud on this machine ({state_path} does not exist)")
        return 0
    state.refuse_if_not_ours(state_path)
    role = roles.load(state_path)
    if state.is_hosts(state_path) if role is None else "controller" not in role.runs:
        raise Failure(
            "`nova0 destroy` runs only on the controller: use `nova0 leave` to remove this host from its cluster"
        )
    if not (args.force and args.purge):  # This combination also removes a controller whose majority is gone.
        access.refuse_if_replicated(state_path, "without --force and --purge, this command")
    roles.make_state(state_path)
    if role is not None:
        role.apply()
        settings.load(args)
    there = _count(state_path, _answering(args))
    facts = processes.facts(state_path, "controller")
    if there.elsewhere and not args.force:
        hosts = ", ".join(there.elsewhere)
        raise Failure(
            f"other hosts are joined: {hosts}. Run `nova0 leave` on each first. Alternatively, --force deletes the "
            "servers on reachable hosts; then run `nova0 leave --without-controller` on each host"
        )
    if there.servers and facts is None and not args.purge:
        raise Failure(
            f"the controller is not responding, so {len(there.servers)} servers would remain in the database: run "
            "`nova0 up --daemon` first, or add --purge to remove the database too"
        )
    confirm(_question(args, state_path, there), args.yes)
    crash_point("destroy.begun")
    if facts is not None:
        _delete_servers(args, state_path, facts)
    crash_point("destroy.servers_deleted")
    stopped = processes.stop(state_path)
    if stopped:
        print("nova0 is stopped")
    removed = take_down.remove_guests_and_networks(state_path, volumes=args.purge)
    crash_point("destroy.guests_removed")
    removed += take_down.remove_clouds(state_path)
    if args.purge:
        removed += take_down.remove_key(state_path)
    for line in removed:
        print(f"removed: {line}")
    if in_ceph := take_down.volumes_in_ceph(state_path):
        print(f"kept: {in_ceph}; docs/how-to/volume-pools.md says how to remove them")
    if not args.purge:
        print(f"kept: database, images and keys in {state_path}; `nova0 up` reuses them, and --purge removes them")
        if volumes := take_down.volumes_here(state_path):
            print(f"kept: {volumes} on this machine")
        return 0
    line = take_down.remove_unit()
    if line:
        print(line)
    for line in state.remove(state_path):
        print(f"removed: {line}")
    if CONF.store:
        print("kept: the PostgreSQL database; remove it with `dropdb`")
    if there.elsewhere:
        print(f"on {', '.join(there.elsewhere)}: `nova0 leave --without-controller`")
    return 0


def _question(args: argparse.Namespace, state_path: Path, there: Counted) -> str:
    names = ", ".join(there.servers[:8]) + (", ..." if len(there.servers) > 8 else "")
    servers = f"{len(there.servers)} server{'' if len(there.servers) == 1 else 's'}"
    where = f" of {there.projects} projects" if there.projects > 1 else ""
    guests = take_down.guests_here(args)
    named = f" ({names})" if names else ""
    disks = "its disk" if len(there.servers) == 1 else "their disks"
    what = f"{servers}{where}{named} and {disks}, {held_guests.count(guests)} on this machine"
    if there.elsewhere:
        what += f", the guests on {', '.join(there.elsewhere)} (if reachable)"
    if args.purge:
        what += f"; all of {state_path}: the database with {there.resources or 'no resources'}, all users"
        what += " and the cluster's keys"
        if volumes := take_down.volumes_here(state_path):
            what += f"; {volumes} on this machine"
        if take_down.has_ceph_disk(state_path):
            what += "; this machine's copy of the replicated storage"
    return f"destroy this whole cloud: {what}?"


def _answering(args: argparse.Namespace) -> set[str]:
    """Hosts that the controller hears now, if it runs: also one that joined a moment ago."""
    try:
        with mesh_door.local_node(args, ("controller",)) as node:
            return {member["host"] for member in node.members() if member["status"] in ("up", "suspect")}
    except (Failure, MeshError):
        return set()


def _count(state_path: Path, answering: set[str]) -> Counted:
    """As the store has it, whether or not its controller runs. Raises Failure on a store that cannot be read."""
    from nova0.controller import ownership
    from nova0.mesh.membership import peer_files
    from nova0.mesh.trust import identity
    from nova0.mesh.trust.tombstones import Tombstones

    out, me = set(), identity.joined_as(state_path / "mesh")
    with contextlib.suppress(MeshError):  # keys that do not hold: then nobody is known to have been evicted
        tombstones = Tombstones(identity.load(state_path / "mesh"))
        here = peer_files.hosts_let_in(state_path / "mesh/peers", tombstones)
        out = set(tombstones.for_good) - here - answering
    access.refuse_forgotten_option(state_path)
    if not CONF.store and not (state_path / "store.sqlite").exists():
        return Counted([], 0, [], "")
    try:
        with access.snapshot(state_path) as store:
            query = "SELECT name, project_id FROM instance WHERE deleted_at IS NULL ORDER BY id"
            servers = store.execute_sql(query).fetchall()
            hosts = [name for (name,) in store.execute_sql("SELECT host FROM host ORDER BY host")]
            resources = ownership.describe(ownership.of_cloud(store))
    except Failure as error:
        raise Failure(f"the database cannot be read ({error.message}): nothing was removed") from error
    names = ["".join(c if c.isprintable() else "?" for c in name) for name, _ in servers]
    others = [name for name in hosts if name != me and name not in out]
    return Counted(names, len({project for _, project in servers}), others, resources)


def _delete_servers(args: argparse.Namespace, state_path: Path, facts: dict[str, Any]) -> None:
    """Through this machine's own API, whatever any clouds.yaml says. Raises Failure where servers stay that the store
    would keep; nothing else was removed then."""
    try:
        admin = Cloud(clouds.own(state_path, facts["api_url"], "nova0-admin"), "this cloud")
        admin.sign_in()
        servers = _all(admin)
    except (Failure, OSError) as error:
        if args.purge:
            return
        raise Failure(f"{getattr(error, 'message', error)}. Nothing was removed") from error
    refused: dict[str, str] = {}
    for server in servers:
        try:
            admin.post("compute", f"/servers/{server['id']}/action", {"forceDelete": None})
        except Failure as failure:
            refused[server["id"]] = failure.message
    deadline = time.monotonic() + SERVERS_GONE_WITHIN_S
    left = _all(admin)
    while time.monotonic() < deadline and any(s["id"] not in refused and _is_going(s) for s in left):
        time.sleep(0.2)  # polling: as any client of the compute API
        left = _all(admin)
    gone = {server["id"] for server in servers} - {server["id"] for server in left}
    if servers:
        print(f"deleted: {len(gone)} of {len(servers)} servers")
    if left and not args.purge:
        why = "; ".join(f"{server['name']}: {refused.get(server['id']) or _fault(server)}" for server in left[:5])
        raise Failure(
            f"{len(left)} servers could not be deleted: {why}. Nothing else was removed; retry, or add --purge"
        )


def _is_going(server: dict[str, Any]) -> bool:
    """Not where its deletion failed; one may have been in ERROR before."""
    return server["status"] != "ERROR" or bool(server["OS-EXT-STS:task_state"])


def _fault(server: dict[str, Any]) -> str:
    return str((server.get("fault") or {}).get("message", "its host is unreachable"))


def _all(admin: Cloud) -> list[dict[str, Any]]:
    listed = partial(admin.pages, "compute", "/servers/detail", "servers", all_tenants="true")
    return [*listed(), *listed(status="SOFT_DELETED")]
