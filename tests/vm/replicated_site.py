"""Three machines with failover, the Ceph add-on and real guests, whose clients write from the LAN."""

import json
import os
import signal
import subprocess
import tempfile
import time
from contextlib import contextmanager, suppress
from pathlib import Path

from tests import cowsql_lab
from tests.vm.hosts import run
from tests.vm.mixed_lab import MixedLab
from tests.waiting import wait_until

VIP = "10.77.0.9"
_SSH_OPTIONS = ("StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "ConnectTimeout=3", "BatchMode=yes")


class Site(MixedLab):
    def __init__(self, switch, cache, image):
        super().__init__(switch, cache, image, hosts=3, drivers="libvirt,lxc")
        self.on_lan, self.off = ["ip", "netns", "exec", switch.namespace], set()
        self.options["NOVA0_FAILOVER__LEASE_S"] = "8"  # Emulated guests keep the CPUs busy.
        for host in self.hosts.values():
            host.use_own_disk(24576)

    def admin(self, *words, timeout_s=600):
        """Run a command on a machine that is on."""
        return self.nova0(min(self.hosts.keys() - self.off), *map(str, words), timeout_s=timeout_s)

    def listed(self):
        """Return the servers by name, or nothing while the API is unavailable."""
        done = self._run(min(self.hosts.keys() - self.off), ("ps", "--all", "--json"), 120, "")
        return {one["name"]: one for one in json.loads(done.stdout or "[]") if "replicated" in one}

    def leader(self):
        rows = json.loads(self.nova0(min(self.hosts.keys() - self.off), "failover", "status", "--json", check=False))
        return next(one["host"] for one in rows["copies"] if one["role"] == "leader")

    def doctor(self):
        """Return the report of the leader, which alone lists the health issues."""
        return " ".join(self._run(self.leader(), ("doctor",), 200, "").stdout.split())

    def ceph(self, *words):
        host = self.hosts[min(self.hosts.keys() - self.off)]
        return host.run("ceph", "-c", str(host.state_dir / "ceph/ceph.conf"), *words)

    def launch_replicated(self, image, name, *options):
        return json.loads(self.do("launch", image, name, "--replicated", "--lan", *options, "--json"))["lan_address"]

    def ssh(self, address, script):
        key = next((self.first.state_dir / ".ssh").glob("nova0_*.pub")).with_suffix("")
        options = (f"-o{one}" for one in _SSH_OPTIONS)
        return [*self.on_lan, "ssh", "-F", "/dev/null", "-i", str(key), *options, f"root@{address}", script]

    def running(self, name):
        return {one["name"] for one in json.loads(self.nova0(name, "guests", "--json")) if one["power_state"] == 1}

    def cut(self, *names):
        for name in names:
            self.hosts[name].set_link(is_connected=False)
        for name in names:
            self.hosts[name].power_cut()
        self.off |= set(names)

    def power_on(self, *names):
        for name in names:
            self.nova0(name, "up", "--daemon", timeout_s=180)
        self.off -= set(names)

    def reinstall(self, name, token):
        """Empty the disk of a machine that is off, and join it again with the same name and address."""
        run("find", str(self.hosts[name].state_dir), "-mindepth", "1", "!", "-name", ".nova0", "-delete")
        self.nova0(name, "join", "-", "--daemon", "--host", name, said=token, timeout_s=180)
        self.off.remove(name)

    def wait_until_whole(self):
        for words in (("failover", "status"), ("ceph", "status")):
            wait_until(
                lambda one=words: not self._run("lab1", one, 120, "").returncode, words, timeout_s=400, interval_s=3
            )

    def end(self):
        for name, host in self.hosts.items():
            for path in (host.state_dir / "log").glob("[ch][o]*.log"):
                lines = [one[:400] for one in path.read_text(errors="replace").splitlines() if " INFO " not in one]
                print(f"== {name} {path.name}", *lines[-25:], sep="\n")
        for name, host in self.hosts.items():
            for words in (("leave", "--without-controller", "--delete-volumes"), ("destroy", "--force")):
                self.nova0(name, *words, "--purge", "--yes", check=False, timeout_s=200)
            host.power_cut()


class FileWriter:
    """Appends numbers to a file in a guest. A number counts once the guest has flushed it and sent it back."""

    def __init__(self, site, name, address, path="/root/records"):
        self.site, self.name, self.address, self._path = site, name, address, path
        self.acknowledged, self._process = set(), None

    def _writing(self, first):
        loop = f"n={first}; while echo $n >>{self._path} && sync; do echo $n; n=$((n + 1)); usleep 300000; done"
        return self.site.ssh(self.address, loop)

    def _reading(self):
        return self.site.ssh(self.address, f"touch {self._path}; cat {self._path}; echo end")

    def start(self):
        """Wait for the guest, verify all earlier records, and write more."""
        self.stop()
        found = wait_until(
            lambda: run(*self._reading(), check=False, timeout_s=200).replace("\0", "\n").split(),
            self.name,
            timeout_s=400,
            interval_s=1,
        )
        assert self.acknowledged - set(found) == set()
        self._output = Path(tempfile.mkstemp(prefix="n0records-")[1])
        with self._output.open("w") as output:
            command = self._writing(time.time_ns() // 10**6)
            self._process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.DEVNULL, start_new_session=True
            )
        self.goes_on()

    def records(self):
        return self._output.read_text().split("\n")[:-1]

    def goes_on(self):
        count = len(self.records())
        wait_until(lambda: len(self.records()) > count + 5, f"{self.name} writes", timeout_s=300, interval_s=0.3)

    def stop(self):
        if self._process:
            with suppress(ProcessLookupError):
                os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait()
            self.acknowledged |= set(self.records())
            self._output.unlink()
        self._process = None


class DatabaseWriter(FileWriter):
    """Commits numbers to PostgreSQL."""

    OPTIONS = ("--env", "POSTGRES_PASSWORD=secret", "--memory", "512M", "--disk", "2G")

    def _psql(self, script):
        database = f"postgresql://postgres:secret@{self.address}/postgres?connect_timeout=5"
        return [*self.site.on_lan, "sh", "-c", script.replace("PSQL", f"psql -qAtX -v ON_ERROR_STOP=1 {database}")]

    def _writing(self, first):
        insert = 'echo "INSERT INTO record VALUES ($n) RETURNING number;"'
        return self._psql(f"n={first}; while {insert}; do n=$((n + 1)); sleep 0.3; done | PSQL")

    def _reading(self):
        return self._psql("PSQL -c 'CREATE TABLE IF NOT EXISTS record (number bigint)' -c 'TABLE record' && echo end")


@contextmanager
def running(switch, cache, image):
    cowsql_lab.require_library()
    site = Site(switch, cache, image)
    try:
        site.start()
        site.do("failover", "enable", "--vip", VIP, "--yes")
        site.do("addon", "enable", "ceph", "--size", "10G")
        site.do("network", "lan", "10.77.0.50-10.77.0.60")
        yield site
    finally:
        site.end()
