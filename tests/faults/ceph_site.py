"""Machines for the Ceph add-on. Each has a file system of its own, so that a power cut discards unflushed writes."""

import signal
import subprocess
import tempfile
import time
from contextlib import ExitStack, contextmanager
from itertools import pairwise
from pathlib import Path

from nova0.host.ceph import layout
from tests import small_disk
from tests.faults import lan_machines
from tests.faults.lan_machines import LanMachine
from tests.mesh.namespaces import ip
from tests.waiting import wait_until

PAGE = "replicated-storage.md"
_CLIENT = """
import itertools, rados, rbd, sys, time
cluster = rados.Rados(conffile=sys.argv[1]); cluster.connect()
pool, name = cluster.open_ioctx("volumes"), sys.argv[2]
if sys.argv[3] == "write":
    rbd.RBD().create(pool, name, 1 << 28, old_format=False, features=1)
    image = rbd.Image(pool, name)
    for number in itertools.count(1):
        image.write(number.to_bytes(8, "big") * 64, number % 64 * (4 << 20) + number // 64 * 512); image.flush()
        print(time.monotonic(), flush=True); time.sleep(0.2)
image = rbd.Image(pool, name, read_only=True)
found = (image.read(n % 64 * (4 << 20) + n // 64 * 512, 512) for n in range(1, int(sys.argv[3]) + 1))
print(sum(data != n.to_bytes(8, "big") * 64 for n, data in enumerate(found, 1)))
"""


class CephMachine(LanMachine):
    def __init__(self, folder, number, switch):
        self.disk = small_disk.Disk(folder / f"lab{number}", 16384)
        super().__init__(folder, number, switch)
        self.environment["NOVA0_MESH__MDNS"] = "true"  # The machines find each other even if all addresses change.

    def cut_power(self):
        self.set_link(is_connected=False)
        self.signal_all(signal.SIGSTOP)
        self.disk.discard_cache()
        self.power_off()
        self.disk.mount_again()

    def shut_down(self):
        """Stop nova0 and then Ceph's daemons in the order that systemd uses, and switch the machine off."""
        self.run("down")
        for kinds, delay_s in (("osd|mgr", 0), ("mon", layout.PEERING_S)):
            time.sleep(delay_s)
            pattern = f"^ceph-({kinds}) .*{self.state}/"
            subprocess.run(["pkill", "-f", pattern], check=True)
            wait_until(lambda one=pattern: subprocess.run(["pgrep", "-f", one], capture_output=True).returncode)
        subprocess.run(["sync", "--file-system", self.state], check=True)
        self.cut_power()

    def power_on(self, **variables):
        self.set_link(is_connected=True)
        self.run("up", "--daemon", **variables)

    def move_to(self, address):
        ip("-n", self.namespace, "addr", "flush", "dev", "eth0")
        ip("-n", self.namespace, "addr", "add", f"{address}/24", "dev", "eth0")
        self.environment |= {"NOVA0_MY_IP": address, "NOVA0_MESH__LISTEN": address}

    def client(self, *words):
        return [*self.inside, "/usr/bin/python3", "-c", _CLIENT, self.state / "ceph/ceph.conf", *map(str, words)]

    def ceph(self, *words):
        command = [*self.inside, "ceph", "-c", self.state / "ceph/ceph.conf", *words]
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout

    def run_clients(self, count):
        """Connect to this machine's monitor, and disconnect again."""
        conf = {"mon_host": f"[v2:{self.address}:3300]"}
        client = f"rados.Rados(conffile='{self.state}/ceph/ceph.conf', conf={conf})"
        script = f"import rados\nfor _ in range({count}):\n  with {client}: pass"
        subprocess.run([*self.inside, "/usr/bin/python3", "-c", script], check=True, cwd="/", timeout=600)

    def daemons(self):
        listed = subprocess.run(["pgrep", "-f", f"^ceph-.*-data={self.state}/"], capture_output=True, text=True)
        return sorted(map(int, listed.stdout.split()))


class Writer:
    """Writes and flushes numbered blocks from one machine, and notes each acknowledgement outside its disk."""

    def __init__(self, site, machine):
        self._log = Path(tempfile.mkstemp(dir=site.folder)[1])
        with self._log.open("w") as log:
            self._process = subprocess.Popen(machine.client(self._log.name, "write"), stdout=log, cwd="/")
        self.wait()

    def times(self):
        return list(map(float, self._log.read_text().split("\n")[:-1]))

    def wait(self):
        """Wait until every placement group has probably had another write, and return the longest pause."""
        count = len(self.times())
        wait_until(lambda: len(self.times()) > count + 30, "writes are acknowledged", timeout_s=300, interval_s=0.5)
        return self.longest_pause()

    def longest_pause(self):
        times = self.times()
        return max(later - earlier for earlier, later in pairwise(times))

    def stop(self):
        self._process.kill()
        self._process.wait()

    def verify(self, machine):
        self.stop()
        command = machine.client(self._log.name, len(self.times()))
        assert subprocess.run(command, capture_output=True, text=True, check=True, timeout=300).stdout == "0\n"


class Site:
    def __init__(self, folder, stack):
        self.folder, self._stack, self.switch, self.all = folder, stack, stack.enter_context(lan_machines.switch()), []

    @property
    def first(self):
        return self.all[0]

    def machine(self):
        self.all.append(made := CephMachine(self.folder, len(self.all) + 1, self.switch))
        self._stack.callback(made.disk.remove)
        self._stack.callback(made.remove)
        return made

    def add_host(self):
        (made := self.machine()).join(self.first.run("token").stdout)
        return made

    def get(self, service, path):
        with lan_machines.entered(self.first.namespace):
            return self.first.cloud().get(service, path)

    def status(self):
        return self.get("nova0", "/addons/ceph")["ceph"]

    def issues(self):
        return str(self.get("nova0", "/health-issues")["health_issues"])

    def wait_until_safe(self):
        def is_safe():
            status = self.status()
            return status["data"] == "safe" and all(one["is_up"] and not one["error"] for one in status["disks"])

        wait_until(is_safe, self.status, timeout_s=400, interval_s=3)

    def print_logs(self):
        for machine in self.all:
            for path in sorted(machine.state.glob("log/*.log")):
                lines = [one[:300] for one in path.read_text(errors="replace").splitlines() if " INFO " not in one]
                print(f"== {machine.name} {path.name}", *lines[-12:], sep="\n")


@contextmanager
def empty():
    """Provide a switch without machines."""
    with tempfile.TemporaryDirectory(prefix="n0ceph-", dir="/tmp") as folder, ExitStack() as stack:
        Path(folder).chmod(0o755)  # Ceph's user must reach its files.
        site = Site(Path(folder), stack)
        try:
            yield site
        finally:
            site.print_logs()
            for link in (one for machine in site.all for one in machine.state.glob("ceph/*-*")):
                subprocess.run(["rm", "-rf", f"/run/nova0-ceph-{link.name}", f"/dev/nova0-ceph-{link.name}"])


@contextmanager
def running():
    """Provide a site whose first machine is the controller."""
    with empty() as site:
        site.machine().run("up", "--daemon")
        yield site


@contextmanager
def full_pool(ceph):
    """Lower Ceph's limits until it counts the pool as full. `ceph` runs one of its commands."""
    defaults = {"nearfull": "0.85", "backfillfull": "0.9", "full": "0.95"}
    for name in defaults:  # An OSD raises each ratio to the one before it.
        ceph("osd", f"set-{name}-ratio", "0.001")
    try:
        yield
    finally:
        for name, ratio in defaults.items():
            ceph("osd", f"set-{name}-ratio", ratio)
