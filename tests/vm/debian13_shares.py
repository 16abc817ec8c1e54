"""Drives the lxc driver for the test of shared directories in test_debian13.py, on cgroup v2 and under AppArmor."""

# ruff: noqa: E402
from gevent import monkey

monkey.patch_all()

import json
import shutil
import sqlite3
import subprocess
from contextlib import closing
from pathlib import Path

import gevent

from nova0.config import CONF
from tests.vm.debian13_nesting import STATE, TIMEOUT_S, Container, LxcDriver, directory
from tests.vm.share_user import LOADER, PROGRAM, PYTHON
from tests.waiting import wait_until


def check_database(containers, on_host, in_container, mode, with_host):

    with closing(sqlite3.connect(database := on_host / f"{mode}.db")) as connection:
        connection.executescript(f"pragma journal_mode = {mode}; create table rows (writer, number, data)")
    words, count = f"commit {database.name} {mode}", len(containers) + with_host
    writers = [gevent.spawn(one.check, f"{PYTHON} {in_container} {words} {one.name} {count}") for one in containers]
    if with_host:
        subprocess.run(f"/usr/bin/python3 {PROGRAM} {on_host} {words} host {count}".split(), check=True)
    gevent.joinall(writers, raise_error=True)
    with closing(sqlite3.connect(database)) as connection:
        assert connection.execute("pragma integrity_check").fetchall() == [("ok",)]
        assert connection.execute("select count(*) from rows group by writer").fetchall() == [(1000,)] * count


def main():

    for path in (STATE, "/srv/data", "/srv/behind"):
        shutil.rmtree(path, ignore_errors=True)
    shutil.copy(PROGRAM, (tools := directory("tools", "/tools", read_only=True)).source)
    shares = [directory("data", "/data"), directory("/usr", "/host", read_only=True), tools]
    CONF.set_override("shareable_directories", ["/srv", "/usr"])
    (driver := LxcDriver("fresh", "c1", STATE)).open()
    first, second = containers = [Container(driver, name, "/srv/tiny.tar") for name in ("first", "second")]
    for one in containers:
        one.define(*shares)
        one.start()
    for mode in ("wal", "delete"):
        check_database(containers, Path("/srv/data"), "/data", mode, with_host=True)
    first.check(f"{LOADER} /host/bin/inotifywait -e create --format %f /data >/root/events 2>&1 </dev/null &")
    wait_until(lambda: "established" in first.check("cat /root/events"), "inotifywait watches", TIMEOUT_S)
    Path("/srv/data/scan.pdf").touch()
    wait_until(lambda: first.check("tail -n 1 /root/events") == "scan.pdf", "the event arrives", TIMEOUT_S)
    own, shared = (json.loads(second.check(f"{PYTHON} {path} privileges")) for path in ("/dev", "/data"))
    for name in ("setuid", "proc", "capability", "overlay"):
        assert (own[name], shared[name]) == ("", "EPERM"), name
    assert not subprocess.check_output(["find", "/srv/data", "-type", "f", "-perm", "/6000"])

    nas = directory("nas", "/nas")
    subprocess.run(["bindfs", directory("behind", "").source, nas.source], check=True)
    for one in containers:
        one.stop()
        one.define(*shares, nas)
        one.start()
        assert "has no ID-mapped mounts" in one.console()
    check_database(containers, Path(nas.source), "/nas", "wal", with_host=False)
    for one in containers:
        one.stop()


if __name__ == "__main__":
    main()
