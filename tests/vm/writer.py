"""A guest that writes numbered sectors to its volume, and logs each on its console once it was acknowledged. So the
log is outside the guest, and the volume's file can be held against it."""

from __future__ import annotations

import os
import random
import re
import signal
import tempfile
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path

import gevent

from nova0.host.volumes import connectors, serving
from nova0.host.volumes.storage_daemon import StorageDaemon, running
from tests.operations.client import HOST
from tests.vm.hosts import run
from tests.waiting import wait_until

STRIDE = 43  # sectors from one write to the next: each third takes a new cluster of the file
_PROGRAM = """while [ ! -b /dev/vdb ]; do usleep 100000; done
n=0
while n=$((n + 1)); [ ! -e /tmp/stop ]; do
    printf '%-511s\\n' "{name} $n" | dd of=/dev/vdb bs=512 seek=$(({first} + n * {stride})) oflag=direct conv=fsync \\
        2> /dev/null && echo {name} wrote $n. > /dev/ttyS0 || echo {name} failed $n. > /dev/ttyS0
done
echo {name} has ended > /dev/ttyS0
"""


class Writer:
    """Started. Writers with another `first` sector do not write over each other."""

    def __init__(self, cloud, server: str, name: str, first: int = 0) -> None:
        self._cloud, self._server, self._name, self._first, self._log = cloud, server, name, first, ""
        program = _PROGRAM.format(name=name, first=first, stride=STRIDE)
        start = "setsid sh /tmp/writer > /dev/null 2>&1 < /dev/null & :"
        cloud.ssh(f"rm -f /tmp/stop; cat > /tmp/writer <<'END'\n{program}END\n{start}", server)
        self.goes_on()

    def acknowledged(self) -> int:
        """The highest number; none before it has failed."""
        logs = [folder / "instances" / self._server / "console.log" for folder in self._cloud.host_dirs.values()]
        self._log = "".join(log.read_text(errors="replace") for log in logs if log.exists())
        assert f"{self._name} failed" not in self._log
        return max(map(int, re.findall(rf"{self._name} wrote (\d+)\.", self._log)), default=0)

    def goes_on(self, writes: int = 3, within_s: float = 90) -> None:
        before = self.acknowledged()
        wait_until(
            lambda: self.acknowledged() >= before + writes,
            lambda: self._log[-800:],
            timeout_s=within_s,
            interval_s=0.05,
        )

    def stands_still(self, for_s: float = 2) -> int:
        """Waits until it does; what it has acknowledged."""

        def still() -> bool:
            before = self.acknowledged()
            gevent.sleep(for_s)  # no event says that nothing happens
            return self.acknowledged() == before

        wait_until(still, "it writes on")
        return self.acknowledged()

    def end(self) -> None:
        self._cloud.ssh("touch /tmp/stop", self._server)
        wait_until(
            lambda: self.acknowledged() and f"{self._name} has ended" in self._log, "it writes on", interval_s=0.05
        )

    def found_in(self, disk: Path, last: int | None = None) -> int:
        """Fails unless the file has all that was acknowledged, or up to `last`; returns the highest that it has."""
        last, found = last or self.acknowledged(), 0
        with tempfile.NamedTemporaryFile() as raw:
            run("qemu-img", "convert", "-U", "-f", disk.suffix[1:] or "raw", "-O", "raw", str(disk), raw.name)
            sector = lambda number: os.pread(raw.fileno(), 512, (self._first + number * STRIDE) * 512)  # noqa: E731
            while sector(found + 1).rstrip() == f"{self._name} {found + 1}".encode():
                found += 1
        assert found >= last, f"write {found + 1} of {last} was acknowledged, and is lost"
        return found


def disk_of(cloud, volume: str) -> Path:
    """Return the volume's file. A restore or a migration gives a volume a new name in its pool."""
    [(name,)] = cloud.sql("SELECT coalesce(name_id, id) FROM volume WHERE id = ?", volume)
    [disk] = [one for folder in cloud.host_dirs.values() for one in folder.glob(f"volumes/*/{name}/disk.qcow2")]
    return disk


def kill_daemon(cloud, volume: str) -> None:
    _kill(cloud.host_dirs[_keeper(cloud, volume)] / serving.FOLDER / f"{volume}.qmp")


def kill_connector(cloud, volume: str) -> None:
    [one] = cloud.volume(volume)["attachments"]
    _kill(cloud.host_dirs[cloud.show(one["server_id"])[HOST]] / connectors.FOLDER / f"{one['attachment_id']}.qmp")


def kill_agent(cloud, volume: str) -> None:
    """That of the volume's host, which its supervisor starts again."""
    host = _keeper(cloud, volume)
    os.kill(dead := cloud.lab.pid(host), signal.SIGKILL)

    def is_back() -> bool:
        with suppress(FileNotFoundError):
            return cloud.lab.pid(host) != dead
        return False

    wait_until(is_back, f"{host} is back", interval_s=0.1)


def through_kills(writer: Writer, count: int, kills: Mapping[Callable[[], None], int]) -> None:
    """`kills`: with how often each is drawn. NOVA0_SEED repeats a run."""
    seed = int(os.environ.get("NOVA0_SEED", random.randrange(1 << 32)))
    print(f"NOVA0_SEED={seed}")
    chance = random.Random(seed)
    drawn = [*kills, *chance.choices(list(kills), list(kills.values()), k=count - len(kills))]
    for kill in chance.sample(drawn, count):
        gevent.sleep(chance.random() / 10)  # anywhere in a write
        kill()
        writer.goes_on()


def _keeper(cloud, volume: str) -> str:
    return cloud.sql("SELECT host FROM volume WHERE id = ?", volume)[0][0]


def _kill(monitor: Path) -> None:
    daemon = StorageDaemon(monitor, running())
    os.kill(daemon.pid, signal.SIGKILL)
    daemon.let_go()
