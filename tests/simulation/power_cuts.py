"""Verifies what a simulated power cut loses, and that nova0's durable writes are not part of it."""

import itertools
import os
import signal
import sqlite3
from contextlib import suppress

import gevent
from gevent.event import Event

from nova0.controller.db.backends import factory
from nova0.controller.image import storage
from nova0.controller.replication import standby
from nova0.replica import store_copy
from nova0.system import atomic_file
from tests.simulation import faults
from tests.simulation.cloud import Cloud
from tests.simulation.system.kernel import KERNEL
from tests.simulation.system.process import Process
from tests.waiting import wait_until

REPETITIONS = 40
_numbers = itertools.count()


def outcomes(write, read, *, after_s=0, is_killed=False):
    """Return all results of `read` for a directory with the file `old`, after `write` and then a power cut."""
    found, computer = set(), KERNEL.computer("machine")
    for _ in range(REPETITIONS):
        (directory := KERNEL.root / f"directory-{next(_numbers)}").mkdir()
        (directory / "old").write_text("old")
        results = []

        def main(directory=directory, results=results):
            results.append(write(directory))
            Event().wait(3600)

        stdio = [os.open(os.devnull, os.O_RDWR) for _ in range(3)]
        process = Process("writer", computer, main, arguments=[], environment={}, directory=directory, stdio=stdio)
        wait_until(lambda results=results: results, "the writes")
        gevent.sleep(after_s)
        process.send_signal(signal.SIGKILL) if is_killed else computer.power_off()
        found.add(read(directory))
        computer.power_on()
    return found


def contents(directory):
    return " ".join(f"{one.name}={one.read_text()}" for one in sorted(directory.glob("[!.]*")))


def names(directory):
    return " ".join(os.listdir(directory))


def change_names(directory):
    (directory / "a").mkdir()
    (directory / "old").rename(directory / "b")
    (directory / "b").unlink()


def sync_in_between(directory):
    (directory / "a").mkdir()
    atomic_file.sync_folder(directory)
    (directory / "old").unlink()


def overwrite(directory):
    (directory / "old").write_text("new")


def append(directory):
    file = (directory / "old").open("ab", buffering=0)
    file.write(b"1")
    os.fsync(file.fileno())
    file.write(b"2")
    return file


def commit(synchronous=None):
    """Return a function that commits twice with nova0's connection, the second time with another setting."""

    def write(directory):
        connection = factory.connect(directory / "store", write=True)
        for version in (1, 2):
            connection.begin_alone()
            connection.set_schema_version(version)
            connection.execute_sql("COMMIT")
            if synchronous:
                connection.execute_sql(f"PRAGMA synchronous = {synchronous}")
        return connection

    return write


def schema_version(directory):
    with suppress(sqlite3.Error):
        return sqlite3.connect(directory / "store").execute("PRAGMA user_version").fetchone()[0]


def unsynchronized_writes():
    """A power cut loses recent writes in each way that a journal allows, and in no other way."""

    def replace(directory):
        atomic_file.write(directory / "old", "new", sync=False)

    assert (found := outcomes(change_names, names)) == {"old", "a old", "a b", "a"}, found
    assert (found := outcomes(sync_in_between, names)) == {"a old", "a"}, found
    assert (found := outcomes(replace, contents)) == {"old=old", "old=", "old=new"}, found
    assert (found := outcomes(overwrite, contents)) == {"old=old", "old=", "old=new"}, found
    assert (found := outcomes(append, contents)) == {"old=old1", "old=old12"}, found
    assert (found := outcomes(commit("normal"), schema_version)) == {1, 2}, found
    for spared in ({"after_s": 31}, {"is_killed": True}):
        assert (found := outcomes(change_names, names, **spared)) == {"a"}, found
        assert (found := outcomes(append, contents, **spared)) == {"old=old12"}, found
        assert (found := outcomes(commit("normal"), schema_version, **spared)) == {2}, found
    assert KERNEL.counts["lost writes: names"] and KERNEL.counts["lost writes: data"]


def synchronized_writes():
    """What `atomic_file` has written and what the database has committed survives a power cut."""

    def move(directory):
        (directory / "part").write_text("new")
        atomic_file.move(directory / "part", directory / "old")

    for write, expected in (
        (lambda directory: atomic_file.write(directory / "old", "new"), "old=new"),
        (lambda directory: atomic_file.create(directory / "new", "new"), "new=new old=old"),
        (lambda directory: atomic_file.append(directory / "old", b"er"), "old=older"),
        (lambda directory: atomic_file.move_directory(directory / "old", directory / "new"), "new=old"),
        (move, "old=new"),
    ):
        assert (found := outcomes(write, contents)) == {expected}, found
    assert (found := outcomes(commit(), schema_version)) == {2}, found


def power_cut_after_removing_a_copy():
    """A power cut brought back the temporary copy of an image or a backup, which nothing removed afterwards."""
    for path_of, remove in (
        (storage.fetched, storage.remove_fetched),
        (storage.staged, storage.remove_staged),
        (storage.path, storage.remove),
    ):

        def write(directory, path_of=path_of, remove=remove):
            atomic_file.write(path_of(directory, "id"), "data")
            remove(directory, "id")

        assert (found := outcomes(write, lambda directory: names(storage.folder(directory)))) == {""}, found


def power_cut_after_a_volume_backup():
    """A power cut brought back a host's temporary copy of a volume, which stayed until the volume was deleted."""
    (cloud := Cloud()).start(has_standby=False)
    volume = cloud.admin.need("volumes")
    for _ in range(4):
        cloud.admin.call("POST", "/volume/v3/backups", {"backup": {"volume_id": volume}})
        wait_until(lambda: not cloud.operations(), cloud.operations)
        with faults.power_cut(cloud, cloud.host, None):
            assert not (found := names(cloud.host.state / "volume-copies")), found
        wait_until(cloud.is_connected)


def power_cut_after_removing_a_standby():
    """A power cut brought back a standby that the operator had just removed."""
    (cloud := Cloud()).start()
    for _ in range(3):
        cloud.controller.run("standby", "rm")
        for machine in (cloud.controller, cloud.standby):
            cloud.power_off(machine)
        assert not (cloud.controller.state / standby.FILE).exists(), "the controller has a standby again"
        assert store_copy.Files(cloud.standby.state).read() is None, "the host is a standby again"
        for machine in (cloud.controller, cloud.standby):
            cloud.power_on(machine)
        wait_until(cloud.is_connected)
        cloud.add_standby(cloud.standby)
