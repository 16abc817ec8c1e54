"""What `nova0 down` does, and the removals that `leave` and `destroy` have in common."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from nova0.cli.cloud import clouds, ssh_key
from nova0.cli.cluster import held_guests
from nova0.cli.failure import Failure
from nova0.cli.machine import mesh_door, processes, settings, shutdown, state, unit
from nova0.cli.machine import role as roles
from nova0.cli.machine.person import caller
from nova0.host.ceph import layout
from nova0.mesh.errors import MeshError
from nova0.objects.ceph import POOL
from nova0.objects.errors import DriverError, NetworkError, VolumeError
from nova0.system import outside


def down(args: argparse.Namespace) -> int:
    """Exit code of `nova0 down`."""
    state_path = Path(settings.load(args).state_path)
    if not state_path.exists():
        if not args.quiet:
            print(f"nova0 is not set up on this machine ({state_path} does not exist)")
        return 0
    if not state.is_ours(state_path):
        raise Failure(f"{state_path} is not a nova0 state directory: check NOVA0_STATE_PATH")
    roles.make_state(state_path)  # says so at once where this user may not
    guests = running_guests(args)
    if getattr(args, "suspend_evacuation", False) and processes.holder(state_path, "host"):
        _suspend_evacuation(args)
    stopped = processes.stop(state_path)
    _warn_of_self_fencing(state_path)
    if stopped:
        stay = "is unaffected" if guests == 1 else "are unaffected"
        on = f"; {held_guests.count(guests)} {stay}" if guests else ""
        if any(state_path.glob("volume-exports/*.qmp")):
            on += "; volumes in use are still served"
        print(f"nova0 is stopped{on}; any ports exposed on this host are closed. Run `nova0 up` to resume")
    elif not args.quiet:
        print("nova0 is not running on this machine")
    return 0


def _suspend_evacuation(args: argparse.Namespace) -> None:
    try:
        with mesh_door.local_node(args, ("host",)) as node:
            node.call(f"compute@{node.members()[0]['host']}", "suspend_self_fencing")
    except MeshError as error:
        raise Failure(f"{error.message}. nova0 keeps running") from None


def _warn_of_self_fencing(state_path: Path) -> None:
    if (state_path / "instances-records/lease").exists():
        from nova0.host.guests.lease import Lease

        (lease := Lease("this host", state_path / "instances-records")).open()
        if lease.servers and lease.left_s() > 0:
            print(
                f"warning: {held_guests.count(len(lease.servers))} will be powered off in {lease.left_s():.0f} s and "
                "evacuated, unless nova0 starts again. `nova0 down --suspend-evacuation` avoids that",
                file=sys.stderr,
            )


def running_guests(args: argparse.Namespace) -> int:
    """How many guests this machine's host process holds; 0 where none answers."""
    try:
        with mesh_door.local_node(args, ("host",)) as node:
            return len(held_guests.all_of(node))
    except (Failure, MeshError):
        return 0


def remove_guests_and_networks(state_path: Path, *, volumes: bool) -> list[str]:
    """With the daemons that serve volumes; `volumes`: those too. Raises Failure where something could not be removed;
    the state that tells of it must stay then."""
    from nova0.host.ceph import removal as ceph
    from nova0.host.volumes import removal
    from nova0.processes import host_process

    try:
        removed = host_process.remove_everything() + removal.stop_daemons(state_path)
        shutdown.unregister(state_path)
        return removed + (removal.remove_volumes(state_path) + ceph.erase(state_path) if volumes else [])
    except (DriverError, NetworkError, VolumeError) as error:
        raise Failure(
            f"{error.message}. The state directory was kept: fix the error and run the command again"
        ) from error


def volumes_here(state_path: Path) -> str:
    """Those that this machine keeps, for people: "2 volumes", or "". Raises Failure."""
    from nova0.host.volumes import removal

    try:
        count = len(removal.volumes_here(state_path))
    except VolumeError as error:
        raise Failure(f"{error.message}. Nothing was removed") from error
    return f"{count} volume{'s' * (count > 1)}" if count else ""


def has_ceph_disk(state_path: Path) -> bool:
    """Return whether this machine stores a copy of the Ceph add-on's volumes."""
    return bool(layout.member_ids(state_path))


def volumes_in_ceph(state_path: Path) -> str:
    """For people: "the volumes in Ceph or on a NAS (pool fast)", or "". Raises Failure."""
    from nova0.host.volumes import removal

    try:
        names = [one for one in removal.shared_pools(state_path) if one != POOL or not has_ceph_disk(state_path)]
    except VolumeError as error:
        raise Failure(f"{error.message}. Nothing was removed") from error
    return f"the volumes in Ceph or on a NAS (pool {', '.join(sorted(names))})" if names else ""


def guests_here(args: argparse.Namespace) -> int:
    """As this machine's host process says, else as is found here without it. Raises Failure."""
    from nova0.processes import host_process

    running = running_guests(args)
    if running:
        return running
    try:
        return len(host_process.guests_here())
    except DriverError as error:
        raise Failure(f"{error.message}. Nothing was removed") from error


def remove_clouds(state_path: Path) -> list[str]:
    """Take this cloud's entries out of every clouds.yaml that `up` wrote them into, and its CA from beside them."""
    try:
        known = clouds.passwords(state_path)
    except FileNotFoundError:
        return []
    removed, person = [], caller()
    places = [Path(one["path"]) for one in outside.everything(state_path, outside.CLOUDS)]
    for path in dict.fromkeys([*places, clouds.path_of(person, state_path)]):
        names = clouds.take_out(path, known, person)
        if names:
            removed.append(f"the entries {' and '.join(names)} of {path}")
    ca = state_path / "tls/ca.pem"
    beside = clouds.path_of(person, state_path).with_name("nova0-ca.pem")
    for path in dict.fromkeys([*(Path(one["path"]) for one in outside.everything(state_path, outside.CA)), beside]):
        ours = outside.is_as_written(state_path, path)
        if path.is_file() and (ours or (ca.exists() and ca.read_bytes() == path.read_bytes())):
            path.unlink()
            removed.append(str(path))
    return removed


def remove_key(state_path: Path) -> list[str]:
    """The ssh key that `up` made, also in the home of another who called it."""
    person = caller()
    places = [Path(one["path"]) for one in outside.everything(state_path, outside.KEY)]
    return [line for path in places for line in ssh_key.forget(path, person, state_path)]


def remove_unit() -> str:
    """A line, or ""."""
    try:
        return unit.disable()
    except OSError as error:
        return f"kept: {unit.PATH}: {error.strerror}: remove it with sudo"
