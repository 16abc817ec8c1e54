"""Implements `nova0 standby promote`. If it is interrupted before the role is saved, it can be repeated."""

from __future__ import annotations

import argparse
import math
import shutil
import time
from pathlib import Path
from typing import Any

import msgspec

from nova0.cli import asking
from nova0.cli.cluster import bring_up, controllers, first_start
from nova0.cli.failure import Failure
from nova0.cli.machine import mesh_door, processes, settings
from nova0.cli.machine import role as roles
from nova0.cli.output import age, counted
from nova0.cli.store import accepting
from nova0.controller.alerts import service as alerts
from nova0.controller.compute.hosts import outdated_servers
from nova0.controller.db import access, server_numbers, witness
from nova0.mesh.cluster import machine_key_rotation
from nova0.mesh.liveness.heartbeats import HEARTBEAT_S
from nova0.mesh.trust import epochs, identity
from nova0.objects import state_files
from nova0.objects.redundancy import StoreCopy
from nova0.replica import controller_watch, directory, store_copy
from nova0.system import atomic_file, paths

HOSTS_TIMEOUT_S = 15.0


def promote(args: argparse.Namespace) -> None:
    conf = settings.load(args)
    state_path = Path(conf.state_path)
    role, files = roles.load(state_path), store_copy.Files(state_path)
    if role is None or "controller" in role.runs:
        raise Failure(
            "this machine is not a standby: run the command on the machine that `nova0 standby add HOST` named"
        )
    if conf.store:
        raise Failure("the standby's copy is an SQLite database: unset the option `store` on this machine")
    with mesh_door.local_node(args, ("host",)) as node:
        copy, members = msgspec.convert(node.ask("replica.status"), StoreCopy), node.members()
    question = _question(copy, [one for one in members if "controller" in one["roles"]])
    given = {"NOVA0_API__OSAPI_LISTEN_PORT": args.port, "NOVA0_PUBLIC_ADDRESS": args.public}
    role.environment |= {name: str(value) for name, value in given.items() if value}
    role.runs, role.seeded = ["controller", "host"], True
    _check(files, role)
    asking.confirm(question, args.yes)

    processes.stop(state_path)
    _install(files, role, state_path, copy.epoch + 1)
    bring_up.run(role, state_path, daemon=True, seeding=False, began=time.monotonic())
    with mesh_door.local_node(args, ("controller",)) as node:
        _wait_for_hosts(node, copy.controller)
        answers = {"adopt": True, "yes": True, "choose": [], "discard": [], "dry_run": False, "json": False}
        accepting.accept(node, argparse.Namespace(**answers), state_path).show(as_json=False)


def _question(copy: StoreCopy, known: list[dict[str, Any]]) -> str:
    """Return the confirmation prompt. Raise Failure if there is no usable copy, or if a controller is alive."""
    if copy.age_s is None:
        raise Failure(
            "this machine has no complete copy of the database, so nothing was changed (`nova0 standby status`)"
        )
    if alive := [one["host"] for one in known if one["status"] in ("up", "suspect")]:
        raise Failure(f"the controller {alive[0]} is alive, so nothing was changed: run `nova0 down` there first")
    if copy.obstacle:
        raise Failure(
            f"this standby cannot be promoted, because {copy.obstacle}. Nothing was changed. Start {copy.controller}, "
            "or restore its backup (docs/how-to/restore.md)"
        )
    silent_s = min((one["beat_age_s"] for one in known if one["beat_age_s"] is not None), default=0.0)
    lost_s = min(copy.age_s, max(0.0, copy.age_s - silent_s) + HEARTBEAT_S)  # It ran on after its last heartbeat.
    missing = f", as will {counted(copy.missing_files, 'data file')}" if copy.missing_files else ""
    return (
        f"The copy is {age(copy.age_s)} old. Up to {math.ceil(lost_s)} s of changes before "
        f"{copy.controller} became unreachable will be lost{missing}. If {copy.controller} still runs behind a broken "
        "link, all its later changes will be lost too. Make this machine the controller?"
    )


def _record(files: store_copy.Files) -> store_copy.Record:
    if (record := files.read()) is None or record.keys is None:
        raise Failure("the controller has just removed this standby")
    return record


def _check(files: store_copy.Files, role: roles.Role) -> None:
    """Raise Failure, before anything is changed, if the copy is damaged or the API's port is in use."""
    record = _record(files)
    assert record.keys
    with access.refusals():
        witness.look(files.current(record))
    role.environment.setdefault("NOVA0_API__OSAPI_LISTEN_PORT", str(record.keys.api_port))
    first_start.check_port(role)


def _install(files: store_copy.Files, role: roles.Role, state_path: Path, epoch: int) -> None:
    record, mesh_dir = _record(files), state_path / "mesh"
    assert record.keys
    controllers.inherit(role, record.keys, state_path)
    machine_key_rotation.become_controller(mesh_dir)
    for name in state_files.data_files(files.root):
        directory.install(files.root / name, state_path, name)
    witness.set_aside(state_path)
    witness.path_of(state_path).unlink(missing_ok=True)
    with files.current(record).open("rb") as source, atomic_file.writing(witness.store_of(state_path)) as target:
        shutil.copyfileobj(source, target)
    with access.connected(witness.store_of(state_path), write=True) as store, store.alone():
        outdated_servers.mark_unfinished()
        server_numbers.leave_gap()
        alerts.inherit({id: one for id, one in controller_watch.saved_state(files).records.items() if one.is_announced})
    for process in role.runs:
        epochs.save(mesh_dir, process, epochs.Term(epoch, identity.joined_as(mesh_dir)))
    (state_path / paths.DEMOTED_MARKER).unlink(missing_ok=True)
    roles.save(state_path, role)
    files.forget()
    shutil.rmtree(files.root)


def _wait_for_hosts(node: Any, old_controller: str) -> None:
    deadline = time.monotonic() + HOSTS_TIMEOUT_S
    while time.monotonic() < deadline:
        hosts = [one for one in node.members() if "host" in one["roles"] and one["host"] != old_controller]
        if all(one["status"] == "up" for one in hosts):
            return
        time.sleep(0.1)
