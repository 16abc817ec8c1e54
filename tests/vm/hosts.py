"""Hosts for tests: a network namespace each, on one switch, with its own state directory and libvirtd."""

from __future__ import annotations

import contextlib
import ctypes
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from nova0.host.features import slots
from nova0.host.network.dnsmasq import Dhcp
from nova0.host.virt.libvirt.driver import LibvirtDriver
from nova0.host.virt.libvirt.own_daemon import OwnDaemon
from tests import small_disk
from tests.waiting import wait_until

_CLONE_NEWNET = 0x40000000
_libc = ctypes.CDLL(None, use_errno=True)


def run(*command: str, check: bool = True, timeout_s: float = 60, given: str | None = None) -> str:
    done = subprocess.run(command, capture_output=True, text=True, timeout=timeout_s, input=given)
    if check and done.returncode:
        raise AssertionError(f"{' '.join(command)}: {done.stderr}{done.stdout}")
    return done.stdout


def _enter(namespace: int) -> None:
    if _libc.setns(namespace, _CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "setns")


def _signal(pids: set[int], number: int) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


class Switch:
    """The wire between hosts: a bridge in a namespace of its own, 10.77.0.1/24."""

    def __init__(self, prefix: str) -> None:
        self.prefix, self.namespace = prefix, f"{prefix}-sw"
        self._hosts: list[Host] = []
        run("ip", "netns", "add", self.namespace)
        run("ip", "-n", self.namespace, "link", "set", "lo", "up")
        run("ip", "-n", self.namespace, "link", "add", "br0", "type", "bridge")
        run("ip", "-n", self.namespace, "link", "set", "br0", "up")
        run("ip", "-n", self.namespace, "addr", "add", "10.77.0.1/24", "dev", "br0")

    def host(self, cache: Path | None = None) -> Host:
        made = Host(self, len(self._hosts) + 1, cache)
        self._hosts.append(made)
        return made

    def close(self) -> None:
        for host in self._hosts:
            host.close()
        subprocess.run(["ip", "netns", "del", self.namespace], check=False)


class Host:
    """`inside()` runs what follows in its namespace, children too."""

    def __init__(self, switch: Switch, number: int, cache: Path | None) -> None:
        self.name, self.number = f"lab{number}", number
        self.namespace = f"{switch.prefix}-{number}"
        self.address = f"10.77.0.{10 + number}"
        self.state_dir = Path(tempfile.mkdtemp(prefix="n0vm-", dir="/tmp"))
        self._drivers: list[LibvirtDriver] = []
        (self.state_dir / ".nova0").touch()  # a folder of nova0's, though a test puts things into it first
        self._cache = cache
        if cache is not None and cache.is_dir():
            shutil.copytree(cache, self.state_dir / "libvirt" / "cache")
        self._switch, self._disk = switch, None
        self._connect()

    def _connect(self) -> None:
        switch, number = self._switch, self.number
        run("ip", "netns", "add", self.namespace)
        for name in ("all", "default"):
            run("ip", "netns", "exec", self.namespace, "sysctl", "-qw", f"net.ipv6.conf.{name}.disable_ipv6=1")
        for setting in ("net.ipv4.ip_forward=0", "net.bridge.bridge-nf-call-iptables=0"):  # whatever is set outside
            run("ip", "netns", "exec", self.namespace, "sysctl", "-qw", setting)
        run("ip", "-n", self.namespace, "link", "set", "lo", "up")
        port = f"p{number}"
        run(
            "ip", "link", "add", "up0", "netns", self.namespace, "type", "veth", "peer", port, "netns", switch.namespace
        )
        run("ip", "-n", switch.namespace, "link", "set", port, "master", "br0", "up")
        run("ip", "-n", self.namespace, "addr", "add", f"{self.address}/24", "dev", "up0")
        run("ip", "-n", self.namespace, "link", "set", "up0", "up")
        run("ip", "-n", self.namespace, "route", "add", "default", "via", "10.77.0.1")

    def use_own_disk(self, size_mb: int) -> None:
        """Move the state directory to a file system whose unflushed writes `power_cut` discards."""
        aside = self.state_dir.rename(self.state_dir.with_suffix(".aside"))
        self._disk = small_disk.Disk(self.state_dir, size_mb)
        shutil.copytree(aside, self.state_dir, dirs_exist_ok=True)
        shutil.rmtree(aside)
        self.state_dir.chmod(0o755)
        run("sync", "--file-system", str(self.state_dir))

    def set_link(self, *, is_connected: bool) -> None:
        master = ("master", "br0") if is_connected else ("nomaster",)
        run("ip", "-n", self._switch.namespace, "link", "set", f"p{self.number}", *master)

    def power_cut(self) -> None:
        """Kill all processes, also those of guests, and leave an empty namespace as after a reboot."""
        run("ip", "-n", self._switch.namespace, "link", "del", f"p{self.number}")
        pids: set[int] = set()
        while found := self._processes(pids) - pids:
            pids |= found
            _signal(found, signal.SIGSTOP)
        if self._disk:
            self._disk.discard_cache()
        _signal(pids, signal.SIGKILL)
        wait_until(lambda: not self._processes(set()), "the host's processes have ended")
        if self._disk:
            self._disk.mount_again()
        run("ip", "netns", "del", self.namespace)
        for path in self.state_dir.glob("instances-records/boot-id"):
            path.write_text("another boot")
        self._connect()

    def _processes(self, parents: set[int]) -> set[int]:
        found = {*map(int, run("ip", "netns", "pids", self.namespace).split())}
        for line in run("ps", "-eww", "-o", "pid=,ppid=,args=").splitlines():
            pid, parent, words = line.split(maxsplit=2)
            found |= {int(pid)} if int(parent) in parents or str(self.state_dir) in words else set()
        return found

    @contextlib.contextmanager
    def inside(self) -> Iterator[None]:
        home = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        there = os.open(f"/run/netns/{self.namespace}", os.O_RDONLY)
        try:
            _enter(there)
            yield
        finally:
            _enter(home)
            os.close(home)
            os.close(there)

    def run(self, *command: str, check: bool = True, timeout_s: float = 60) -> str:
        return run("ip", "netns", "exec", self.namespace, *command, check=check, timeout_s=timeout_s)

    def within(self, network_id: str, *command: str, **more: object) -> str:
        """Run where a network that this host carries has its gateway: from there its guests are reached."""
        pid = (self.state_dir / "networks" / network_id / "dnsmasq.pid").read_text().strip()
        return run("nsenter", f"--net=/proc/{pid}/ns/net", "--", *command, **more)

    def driver(self, cluster_id: str = "contract", **more: object) -> LibvirtDriver:
        """A driver on this host's own libvirtd, opened."""
        made = LibvirtDriver(
            self.name, cluster_id, self.state_dir, connection_uri="own", virt_type="qemu", address=self.address, **more
        )
        with self.inside():
            made.open()
        self._drivers.append(made)
        return made

    def close(self) -> None:
        for driver in self._drivers:
            with contextlib.suppress(Exception):
                for guest in driver.found():
                    driver.remove(guest.uuid)
            driver.close()
        OwnDaemon(self.name, self.state_dir).stop()
        if self._cache is not None and not self._cache.exists() and (self.state_dir / "libvirt/cache").is_dir():
            aside = self._cache.with_name(f"{self._cache.name}.{os.getpid()}")  # other workers read it meanwhile
            shutil.copytree(self.state_dir / "libvirt" / "cache", aside)
            with contextlib.suppress(OSError):
                aside.rename(self._cache)
            shutil.rmtree(aside, ignore_errors=True)
        inside = [str(pid) for pid in Dhcp.below(self.state_dir / "networks").pids()]
        for pid in [*inside, *run("ip", "netns", "pids", self.namespace, check=False).split()]:
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), 9)
        for slot in slots.owned_by(self.state_dir / "networks").values():
            slot.release()
        subprocess.run(["ip", "netns", "del", self.namespace], check=False)
        if self._disk:
            self._disk.remove()
        shutil.rmtree(self.state_dir, ignore_errors=True)
