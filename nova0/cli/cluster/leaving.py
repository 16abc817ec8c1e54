"""`nova0 leave`, step by step: asked, reported to the controller, then removed here. Cut short, it goes on next time.

A file in the state says how far it came: until the controller is notified nothing is removed, and from then on this
machine starts no agents any more.
"""

from __future__ import annotations

import argparse
import dataclasses
import json
import logging
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

from nova0.cli.asking import confirm
from nova0.cli.cluster import held_guests, take_down
from nova0.cli.failure import Failure
from nova0.cli.machine import mesh_door, processes, settings, state
from nova0.cli.machine import role as roles
from nova0.mesh.errors import Busy, Evicted, MeshError, RemoteError
from nova0.system import atomic_file, paths
from nova0.system.crashpoints import crash_point

if TYPE_CHECKING:
    from nova0.mesh.trust.identity import Identity

KEPT = ("log", "images", "build", "own")  # unless --purge
REACHED_WITHIN_S = 15.0
CALL = (
    "Nothing was removed. If the controller is permanently lost, run `nova0 leave --without-controller`; "
    "to stay in the cluster, run `nova0 up`"
)


class ControllerUnavailable(Failure):
    """No controller can be notified, because none answers or because this machine was evicted."""


def refuse_if_leaving(state_path: Path) -> None:
    """A machine that has begun to leave starts nothing. Raises Failure."""
    if _noted(state_path):
        raise Failure("this machine is leaving its cluster: run `nova0 leave` to finish")


def leave(args: argparse.Namespace) -> int:
    """Exit code of `nova0 leave`."""
    state_path = Path(settings.load(args).state_path)
    if not state_path.exists():
        if not args.quiet:
            print(f"this machine is not in a cluster ({state_path} does not exist)")
        return 0
    state.refuse_if_not_ours(state_path)
    role = roles.load(state_path)
    is_controller = (state_path / "mesh/signer.key").exists() if role is None else "controller" in role.runs
    if is_controller and not _is_one_of_several(state_path):
        raise Failure("this machine is the controller and cannot leave: `nova0 destroy` removes the whole cloud")
    roles.make_state(state_path)
    if role is not None:
        role.apply()
        settings.load(args)
    noted = _noted(state_path)
    _refuse_to_lose_volumes(args, state_path)
    if paths.is_replicated(state_path) and not (noted or args.without_controller):
        _refuse_to_take_majority(args, state_path)
    if not noted.get("told") and (state_path / "mesh/node.cert").exists():
        _begin(args, state_path, noted)
    _remove(args, state_path)
    return 0


def _is_one_of_several(state_path: Path) -> bool:
    """Return whether the cloud has failover, and this machine knows another controller."""
    from nova0.mesh.membership import peer_files
    from nova0.mesh.trust import identity, tombstones

    if not paths.has_failover(state_path):
        return False
    me = identity.load(state_path / "mesh")
    known = peer_files.controllers(state_path / "mesh/peers", tombstones.Tombstones(me))
    return any(one.host != me.certificate.host for one in known)


def _refuse_to_take_majority(args: argparse.Namespace, state_path: Path) -> None:
    """Raise Failure if the other controllers need this machine's vote."""
    from nova0.cli.cluster import controllers
    from nova0.mesh.trust.identity import joined_as

    copies = controllers.status(args).copies
    if copies and joined_as(state_path / "mesh") in copies.working() and not copies.may_lose_one():
        raise Failure(
            "the other controllers would lose their majority, so nothing was removed: add a controller first, or run "
            "`nova0 failover disable` on the leader"
        )


def _refuse_to_lose_volumes(args: argparse.Namespace, state_path: Path) -> None:
    if not args.delete_volumes and take_down.has_ceph_disk(state_path):
        raise Failure(
            "this machine has a copy of the replicated storage; nothing was removed. Run `nova0 ceph rm HOST` or "
            "`nova0 addon disable ceph` first. --delete-volumes erases the copy, even if it is the last one"
        )
    if not args.delete_volumes and (volumes := take_down.volumes_here(state_path)):
        raise Failure(
            f"this machine has the only copy of {volumes}; nothing was removed. Move the data first (`nova0 volume "
            "migrate VOLUME`), or save and delete it (`nova0 export --volume VOLUME`, `nova0 volume rm VOLUME`), "
            "or add --delete-volumes"
        )


def _question(args: argparse.Namespace, state_path: Path, host: str) -> str:
    """Return the confirmation prompt, with one sentence for each consequence that applies."""
    effects = [f"{host} will leave its cluster"]
    if guests := take_down.guests_here(args):
        effects.append(
            f"{held_guests.count(guests)} and {'its disk' if guests == 1 else 'their disks'} will be deleted"
        )
    if args.without_controller:
        effects.append("The controller is NOT notified")
    elif guests:
        effects.append("This host's servers will show ERROR")
    if volumes := take_down.volumes_here(state_path):
        effects.append(f"{volumes} on this host will be DELETED, even if in use")
    if take_down.has_ceph_disk(state_path):
        effects.append("This host's copy of the replicated storage will be DELETED")
    if in_ceph := take_down.volumes_in_ceph(state_path):
        effects.append(f"The cloud loses access to {in_ceph} unless another host uses that pool; their data is kept")
    if args.purge:
        effects.append(f"{state_path} will be deleted, with nova0's systemd unit and any SSH key from `nova0 up`")
    return ". ".join([*effects, "Continue?"])


def _begin(args: argparse.Namespace, state_path: Path, noted: dict[str, Any]) -> None:
    """Ask, stop the agents, notify the controller. When this returns the guests are nobody's any more."""
    from nova0.mesh.cluster import leaving
    from nova0.mesh.trust import identity, tombstones

    me = identity.load(state_path / "mesh")
    host, out = me.certificate.host, ""
    try:
        tombstones.refuse_if_out(me)
    except Evicted as error:
        out = error.message
    if noted and leaving.has_left(me):  # told, and cut short before that was noted
        _note(state_path, told=True)
        return
    if out and not args.without_controller:
        raise ControllerUnavailable(f"{out}. To remove its guests here instead: `nova0 leave --without-controller`")
    confirm(_question(args, state_path, host), args.yes)
    if not args.without_controller:
        _refuse_without_controller(args, state_path)
    crash_point("leave.begun")
    _note(state_path, told=False)
    processes.stop(state_path)
    try:
        _refuse_to_lose_volumes(args, state_path)  # one may have come meanwhile
    except Failure:
        if not noted:
            (state_path / "leaving.json").unlink()
        raise
    if args.without_controller:
        print(
            f"the cloud still lists {host} and its servers: on the controller, run `nova0 evict {host}`, then `nova0 "
            f"fence {host}`, and delete its servers"
        )
    else:
        if not args.debug:  # what its node logs of all this is for other readers
            logging.getLogger("nova0").addHandler(logging.NullHandler())
        servers = _notify_controller(state_path, me, before=bool(noted))
        show = "1 server is" if len(servers) == 1 else f"{len(servers)} servers are"
        print(f"{host} left the cluster" + (f": {show} now in ERROR" if servers else ""))
    _note(state_path, told=True)
    crash_point("leave.told")


def _refuse_without_controller(args: argparse.Namespace, state_path: Path) -> None:
    """While the agents run they know whether there is one; then nothing need be stopped to find out."""
    if processes.holder(state_path, "host") is None:
        return
    with mesh_door.local_node(args, ("host",)) as node:
        up = [m for m in node.members() if "controller" in m["roles"] and m["status"] in ("up", "suspect")]
    if not up:
        raise ControllerUnavailable(f"the controller is unreachable. {CALL}")


def _notify_controller(state_path: Path, me: Identity, before: bool) -> list[str]:
    """Say it in the machine's own name, over a node of its own. Raises Failure; only if no controller can have heard
    it, now or `before`, is this machine as it was."""
    import gevent

    from nova0.mesh.cluster import leaving
    from nova0.mesh.node import Node
    from nova0.processes import node_options
    from nova0.rpcapi.conductor import ConductorAPI

    answered = before
    roles = tuple(role for role in me.certificate.roles if role != "controller")
    node = Node(dataclasses.replace(node_options.mesh_settings("host", roles), host=me.certificate.host))
    try:
        node.start()
        deadline = time.monotonic() + REACHED_WITHIN_S
        while not any(ConductorAPI.topic in m.topics and m.status == "up" for m in node.members()):
            if time.monotonic() > deadline:
                raise ControllerUnavailable(f"the controller did not respond within {REACHED_WITHIN_S:g} s. {CALL}")
            gevent.sleep(0.05)
        doubt = node.store_mismatch()
        if doubt:
            raise Failure(
                f"this host does not trust the controller's database ({doubt}): run `nova0 store accept` on the "
                f"controller first. {CALL}"
            )
        answered = True
        try:
            servers: list[str] = node.stub(ConductorAPI).host_leaves() if "host" in roles else []
        except RemoteError as error:
            if error.data.get("remote_kind") != Busy.kind:
                raise
            answered = False  # The controller refuses before it changes anything, so the agents may start again.
            raise Failure(f"{error.message.removeprefix('host_leaves: ')}. Nothing was removed") from error
        leaving.leave(node.this, node.call_client)
        return servers
    except MeshError as error:
        raise Failure(
            f"{error.message}. Nothing was removed here, but the controller may have applied part of the request. "
            "Retry, or run `nova0 leave --without-controller` if the controller is permanently lost"
        ) from error
    finally:
        node.stop()
        if not answered:
            (state_path / "leaving.json").unlink(missing_ok=True)


def _remove(args: argparse.Namespace, state_path: Path) -> None:
    processes.stop(state_path)
    removed = take_down.remove_guests_and_networks(state_path, volumes=True)
    crash_point("leave.guests_removed")
    if args.purge:
        removed += take_down.remove_key(state_path)
    for line in (*(f"removed: {one}" for one in removed), take_down.remove_unit()):
        if line:
            print(line)
    for line in state.remove(state_path, keep=() if args.purge else KEPT):
        print(f"removed: {line}")


def _noted(state_path: Path) -> dict[str, Any]:
    path = state_path / "leaving.json"
    try:
        found: dict[str, Any] = json.loads(path.read_text())
        return found
    except FileNotFoundError:
        return {}
    except ValueError as error:
        raise Failure(f"{path} is damaged ({error}): remove it and run `nova0 leave` again") from error


def _note(state_path: Path, *, told: bool) -> None:
    atomic_file.write(state_path / "leaving.json", json.dumps({"at": time.time(), "told": told}), 0o644)
