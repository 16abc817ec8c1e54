"""Cuts the power of a volume's host, which is a User-Mode Linux machine with its own page cache and file system."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

import nova0
from tests.unit.volumes.conftest import entry, lab, lab_kind  # noqa: F401 - These are fixtures.
from tests.unit.volumes.storage_lab import an_export, does
from tests.unit.volumes.test_serving import _block, inside, write  # noqa: F401 - `write` is a fixture.
from tests.vm.hosts import run
from tests.waiting import wait_until

pytestmark = [
    pytest.mark.root,
    pytest.mark.long,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not shutil.which("linux.uml"), reason="User-Mode Linux is not installed"),
]
ADDRESS, CUTS = "10.0.0.1", 3
INIT = """#!/bin/sh -e
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
mount -t proc proc /proc
mount -t ext4 /dev/ubda {state}
ip address add {address}/24 dev vec0
ip link set vec0 up
cd {source}
exec {python} -B {program} {state} {address} {volumes}
"""
# The host's own driver serves the recorded exports, as it does after a reboot without a controller.
PROGRAM = """
from gevent import monkey, sleep
monkey.patch_all()
import sys
from pathlib import Path
from nova0.host.disk.ownership import Owner
from nova0.host.volumes.credentials import Credentials
from nova0.host.volumes.driver import Machine
from nova0.host.volumes.file.driver import FileVolumeDriver

state, owner = Path(sys.argv[1]), Owner(0, 0)
credentials = Credentials(None, state, owner)
machine = Machine(host="store", address=sys.argv[2], state_dir=state, owner=owner, credentials=credentials)
driver = FileVolumeDriver("pool", "", machine)
driver.open(sys.argv[3:])
while not all(serving._settled for serving in driver._servings.values()):
    sleep(0.1)
print("serving", flush=True)
sleep(3600)
"""


class VolumeHost:
    """Runs a copy of a host's state directory on its own disk. The root file system is this machine's, read-only."""

    def __init__(self, directory: Path, state: Path, volume_ids: list[str]) -> None:
        self._directory, self._disk, self._init = directory, directory / "disk.ext4", directory / "init"
        self._kernel: subprocess.Popen[bytes] | None = None
        directory.mkdir()
        run("mke2fs", "-q", "-t", "ext4", "-d", str(state), str(self._disk), "2G")
        (program := directory / "serve.py").write_text(PROGRAM)
        values = {"state": state, "address": ADDRESS, "python": sys.executable, "program": program}
        self._init.write_text(
            INIT.format(source=Path(nova0.__file__).parents[1], volumes=" ".join(volume_ids), **values)
        )
        self._init.chmod(0o755)

    def boot(self) -> None:
        words = ["mem=512M", "rootfstype=hostfs", "ro", "quiet", f"init={self._init}", f"ubda={self._disk}"]
        words += [f"uml_dir={self._directory}", "con=null", "con0=null,fd:1"]
        words += ["vec0:transport=tap,ifname=cable,mac=52:54:00:00:00:01"]
        with open(log := self._directory / "console", "wb") as console:
            kernel = self._kernel = subprocess.Popen(
                ["linux.uml", *words], stdin=subprocess.DEVNULL, stdout=console, stderr=console, start_new_session=True
            )
        wait_until(lambda: "serving" in log.read_text() or kernel.poll() is not None, log.read_text, timeout_s=240)
        assert kernel.poll() is None, log.read_text()

    def cut_power(self) -> None:
        if self._kernel:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self._kernel.pid, signal.SIGKILL)
            self._kernel.wait()
            self._kernel = None

    def has_on_disk(self, volume_id: str, writes: int) -> bool:
        """Return whether the stopped machine's disk has a writer's first writes. Fail if the volume is corrupt."""
        copy, volume = self._directory / "copy.ext4", self._directory / "volume.qcow2"
        run("cp", "--sparse=always", str(self._disk), str(copy))
        run("e2fsck", "-y", "-E", "journal_only", str(copy), check=False)
        run("debugfs", "-R", f"dump /volumes/pool/{volume_id}/disk.qcow2 {volume}", str(copy))
        assert subprocess.run(["qemu-img", "check", "-q", volume]).returncode in (0, 3)  # 3 means leaked clusters.
        reads = [f"-cread -q {_block(number)}" for number in range(writes)]
        return subprocess.run(["qemu-io", "-r", *reads, volume], capture_output=True).returncode == 0


@pytest.fixture
def network():
    """Run the test in a namespace whose only link is the tap device of the volume's host."""
    name = f"nova0-power-{os.getpid()}"
    run("ip", "netns", "add", name)
    try:
        with inside(name):
            run("ip", "tuntap", "add", "cable", "mode", "tap")
            run("ip", "address", "add", "10.0.0.2/24", "dev", "cable")
            for link in ("lo", "cable"):
                run("ip", "link", "set", link, "up")
            yield
    finally:
        run("ip", "netns", "delete", name)


def test_no_acknowledged_write_is_lost_when_the_volumes_host_loses_power(network, lab, write):  # noqa: F811
    lab.addresses["store"] = ADDRESS
    lab.restart()
    lab.host("lab1")
    relayed, shared = lab.create(), lab.create()
    run("ip", "address", "add", ADDRESS, "dev", "lo")
    sockets = [lab.connect(*lab.export(one, an_export("lab1")), multiattach=one is shared) for one in (relayed, shared)]
    lab.kill("store")
    lab.kill_daemons()
    run("ip", "address", "delete", f"{ADDRESS}/32", "dev", "lo")
    host = VolumeHost(lab.directory / "machine", lab.directory / "store", [relayed.id, shared.id])
    try:
        host.boot()
        writers, losses = [write(socket) for socket in sockets], 0
        for _ in range(CUTS):
            for writer in writers:
                writer.goes_on(50, within_s=120)
            before = [writer.acknowledged for writer in writers]
            host.cut_power()
            losses += not host.has_on_disk(relayed.id, before[0])
            assert host.has_on_disk(shared.id, before[1]), "QEMU's connector relies on a flush after each write"
            host.boot()
        assert losses, "no power cut lost a cached write, so nothing had to be replayed"
        for writer, socket in zip(writers, sockets, strict=True):
            writer.goes_on(within_s=120)
            writer.end()
            writer.is_found_in(socket)
        does(sockets[0], f"write {_block(writers[0].acknowledged)}", "flush")
        host.cut_power()
        assert host.has_on_disk(relayed.id, writers[0].acknowledged + 1), "a flush makes the journal unnecessary"
    finally:
        host.cut_power()
