"""Faults that wait for an operation to reach a step. Each is a context manager for a run.

A fault at a random time would mostly hit the common and the slow steps. A trap prefers those that it has not hit yet.
"""

import os
import signal
from collections import Counter
from contextlib import contextmanager
from functools import partial

import gevent
from gevent.pool import Group

from nova0.host.virt.fake import NO_SPACE
from tests.simulation import actions, faults, reach
from tests.simulation.system.kernel import KERNEL
from tests.waiting import wait_until

OUTAGES_S = (2, 15, 40, 150)
_IS_LIVE = "SELECT 1 FROM instance WHERE uuid = ? AND deleted_at IS NULL"
_hits = Counter()


def _is_chosen(*key, chance):
    if is_chosen := KERNEL.rng.random() < chance / (1 + _hits[key]) ** 2:
        _hits[key] += 1
    return is_chosen


@contextmanager
def _calling(callbacks, function):
    callbacks.append(function)
    yield
    callbacks.remove(function)


@contextmanager
def _at_steps(run, name, chance, act):
    """Call `act` in the test's process with the row of a chosen operation, whose step then waits for a moment."""
    test, group = KERNEL.current, Group()

    def before_step(operation):
        row = operation.row
        if not group and _is_chosen(name, row.kind, chance=chance / len(operation.steps)):
            KERNEL.note(f"FAULT {name} at {row.kind}.{operation.step} of {row.subject}")
            test.loop.run_callback(group.spawn, run.checked, act, row)
            gevent.sleep(0.1)

    with _calling(run.cloud.conductor.before_step, before_step):
        yield
    gevent.sleep(0.1)
    group.join()


def crash_points(run):
    """Crash at the points of a quarter of the operations and of the hosts' own points, once each."""
    armed = {}

    def passes(name):
        group, process = reach.point_group(name), KERNEL.current
        is_armed = armed.setdefault(group, KERNEL.rng.random() < 0.25)
        is_steady = process.computer.monotonic() - process.started_at > 2
        if is_armed and is_steady and KERNEL.rng.random() < (0.02 if name.startswith("mesh.") else 0.2):
            armed[group] = False
            KERNEL.note(f"FAULT crash at {name}")
            reach.COUNTS[f"crash at {group}"] += 1
            os.kill(os.getpid(), signal.SIGKILL)

    return _calling(reach.ON_CRASH_POINT, passes)


@contextmanager
def failing_drivers(run):
    """Let one call of a driver fail in some operations, so that their rollbacks work."""
    drivers, hit = run.cloud.drivers, set()

    def before_step(operation):
        row = operation.row
        if row.uuid not in hit and _is_chosen("driver", row.kind, operation.step, chance=0.5):
            drivers.fails_once.add(row.subject)
            armed[row.uuid] = row.subject

    def after_step(operation, _):
        if (subject := armed.pop(operation.row.uuid, None)) and subject not in drivers.fails_once:
            hit.add(operation.row.uuid)
        drivers.fails_once.discard(subject)

    armed, conductor = {}, run.cloud.conductor
    with _calling(conductor.before_step, before_step), _calling(conductor.after_step, after_step):
        run.workload.boot_on(run.rng.choice(run.cloud.hosts).name)  # It cannot try another host after a failure.
        yield
    drivers.fails_once.clear()


def outages(run):
    """Take a host away from an operation, often for longer than the operation waits."""

    def act(row):
        cloud, rng = run.cloud, run.rng
        query = "SELECT host FROM instance WHERE uuid = ? UNION SELECT host FROM volume WHERE id = ?"
        own = [one for one in cloud.hosts if (one.name,) in cloud.sql(query, row.subject, row.subject)]
        machine = rng.choice([one for one in own * 3 + cloud.hosts if one is not cloud.controller])
        fault = rng.choice((faults.isolation, faults.freeze, faults.power_cut))
        run.apply(fault, machine, lambda: gevent.sleep(rng.choice(OUTAGES_S)))

    return _at_steps(run, "outage", 0.5, act)


@contextmanager
def lost_starts(run):
    """Take a host away just after it has got the permission to start a guest. The first start is that of a boot."""
    cloud, test, group = run.cloud, KERNEL.current, Group()
    hosts = {one.name: one for one in cloud.hosts if one is not cloud.controller}

    def passes(name):
        machine = hosts.get(KERNEL.current.computer.name)
        if name == "host.start.permitted" and machine and not group and _is_chosen(name, chance=1):
            fault, duration_s = run.rng.choice((faults.isolation, faults.freeze)), run.rng.choice(OUTAGES_S)
            test.loop.run_callback(
                group.spawn, run.checked, run.apply, fault, machine, lambda: gevent.sleep(duration_s)
            )
            gevent.sleep(0.1)

    with _calling(reach.ON_CRASH_POINT, passes):
        run.workload.boot_on(run.rng.choice(list(hosts)))
        yield
    gevent.sleep(0.1)
    group.join()


def interruptions(run):
    """Delete or reboot the subject of an operation, or cancel it."""

    def act(row):
        lab = run.workload
        if row.subject == run.cloud.pet:
            return
        if row.subject_kind == "server":
            function = run.rng.choice((actions.force_delete, actions.CASES["hard-reboot"].ask))
            lab.perform(function, row.subject, name="interruption")
        elif row.subject_kind == "volume":
            lab.kept.release(row.subject)
            lab.perform(type(lab).delete_volume, row.subject, name="interruption")
        else:
            actions.cancel(lab, row.uuid)

    return _at_steps(run, "interruption", 0.6, act)


def deletion_during_a_plan(run):
    """Delete a server that boots from a volume while a plan saves it. The plan continues after every other fault."""
    lab, test, group = run.workload, KERNEL.current, Group()
    blank = {"source_type": "blank", "destination_type": "volume", "volume_size": 1}
    disks = [blank | {"boot_index": index} for index in (0, -1)]  # A single volume needs no operation on its server.
    server = lab.create(block_device_mapping_v2=disks, imageRef="").server
    wait_until(lambda: run.cloud.status_of(server) == "ACTIVE", "a server boots from a volume", 300, 1)

    def before_step(operation):
        if (operation.row.subject, operation.step) == (server, "await_volumes") and not group:
            test.loop.run_callback(group.spawn, run.checked, actions.force_delete, lab, server)
            gevent.sleep(1)

    with _calling(run.cloud.conductor.before_step, before_step):
        plan = {"server_id": server, "period": "daily", "rotation": 1}
        lab.tenant.call("POST", "/nova0/v1/backup-plans", {"backup_plan": plan})
        wait_until(lambda: not lab.sql(_IS_LIVE, server), "the server is deleted during its backup", 300, 1)


def failed_extension(run):
    """Let a pool fail to extend a volume. The rule for the volume's size applies when the operation ends."""
    lab = run.workload
    volume = lab.tenant.call("POST", f"{actions.VOLUMES}/volumes", {"volume": {"size": 1}})["volume"]["id"]
    has_status = partial(lab.sql, "SELECT 1 FROM volume WHERE id = ? AND status = ?", volume)
    wait_until(lambda: has_status("available"), "a volume is created", 300, 1)
    run.note_fault("failing_drivers")
    run.cloud.drivers.fails_once.add(volume)
    actions.extend_volume(lab, volume, 1)
    wait_until(lambda: has_status("error_extending"), "the volume's extension fails", 300, 1)


def guest_failures(run):
    """Let a guest crash, exit or run out of space during an operation."""

    def act(row):
        id = row.subject
        if row.subject_kind == "server" and id != run.cloud.pet:
            events = (("crash",), ("exit_program", 0), ("exit_program", 1), ("starve", NO_SPACE))
            method, *arguments = run.rng.choice(events)
            run.cloud.in_guest(id, lambda driver: getattr(driver, method)(id, *arguments))

    return _at_steps(run, "guest failure", 0.6, act)


ALL = (
    crash_points,
    crash_points,
    failing_drivers,
    failing_drivers,
    outages,
    lost_starts,
    interruptions,
    guest_failures,
)
