"""The cloud of the matrix with real guests: QEMU without KVM and LXC, on three hosts in network namespaces."""

import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, redirect_stdout, suppress
from pathlib import Path

import gevent

from tests import alert_receivers, oci, small_disk
from tests.matrix import runner
from tests.matrix.cloud import HOME, HOST, OPTIONS, Cloud
from tests.matrix.operations import ROOT, SHARE, VOLUME
from tests.upgrade import releases
from tests.vm import conftest as fixtures
from tests.vm import hosts
from tests.vm.mixed_lab import MixedLab
from tests.waiting import wait_until

PATHS = {ROOT: "/var/matrix", VOLUME: "/data/matrix", SHARE: "/files/matrix"}
SERVE = "trap exit TERM; sleep 86400 & wait"
PROGRAMS = {"oci": f'[ -z "$CRASH" ] || {{ echo crashing; exit 3; }}; {SERVE}', "repaired": SERVE}
# A virtual machine has its volume and its share mounted only while the matrix uses them.
MOUNTS = {
    VOLUME: "disk=$(ls /dev/vd? | tail -1); mkdir -p /data; mount $disk /data || { $FORMAT $disk; mount $disk /data; }",
    SHARE: "mkdir -p /files; mount -t virtiofs files /files",
}
SOONER = alert_receivers.SOONER | {
    "nova0.alerting.tracker": "SETTLE_S, MAX_WAIT_S, FLAPPING_AFTER = 2.0, 3.0, 10**6",
    "nova0.host.guests.failures": "STEADY_S = 2.0",
}
BACKUP_PAUSE_S = 3.0


class Lab(MixedLab):
    """The commands come from the given interpreter, which can be that of an earlier release."""

    python = sys.executable

    def command(self, name, words):
        return [*self.enter(self.hosts[name]), self.python, "-P", "-m", "nova0.cli.main", *words]

    def _run(self, name, words, timeout_s, said):
        options = {"env": self.environment(name), "input": said, "timeout": timeout_s}
        return subprocess.run(self.command(name, words), capture_output=True, text=True, **options)


class RealCloud(Cloud):
    port, timeout_s = 8774, 90

    def __init__(self, stack, release, logs):
        super().__init__()
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="nova0-matrix-")))
        self.directory.chmod(0o755)
        self.switch, self._log_sizes = hosts.Switch(f"n0m{os.getpid()}"), {}
        stack.callback(self.switch.close)
        cache, image = fixtures.capability_cache.__wrapped__(), fixtures.tiny_image.__wrapped__()
        self._system_image = fixtures.root_filesystems.__wrapped__()["exe"]  # The hosts cannot reach a package mirror.
        self.lab = lab = Lab(self.switch, cache, image.manifest.parent, hosts=3, drivers="libvirt,lxc")
        self.states, self.home = {name: one.state_dir for name, one in lab.hosts.items()}, lab.first.state_dir
        lab.options |= OPTIONS | {"NOVA0_SHAREABLE_DIRECTORIES": f"{self.directory}/shares"}
        lab.options["NOVA0_SERVER_METRICS_INTERVAL"] = "10"  # The controller finds a full disk in these samples.
        lab.options |= alert_receivers.overriding(self.directory, SOONER)
        if release:
            [found] = [one for one in releases.RELEASES if one.commit.startswith(release)]
            lab.python = str(releases.Environment(self.directory / "release", found).python)
            lab.options["PYTHONPATH"] = str(self.directory / "overrides")
        stack.enter_context(small_disk.mounted_on(self.states[HOME], 8192))
        stack.callback(self._end, logs)
        lab.start()
        stack.enter_context(lab.first.inside())
        self.prepare()

    def _end(self, logs):
        self.free_host()
        for name, state in self.states.items():
            self.set_link(name, True)
            with suppress(FileNotFoundError):
                shutil.copytree(state / "log", logs / name, dirs_exist_ok=True)
        with redirect_stdout(None):
            self.lab.end()

    def add_images(self):
        [tiny] = self.get("/image/v2/images?name=tiny", "images")
        patch = [{"op": "replace", "path": "/name", "value": "vm"}]
        content_type = "application/openstack-images-v2.1-json-patch"
        self.call("PATCH", f"/image/v2/images/{tiny['id']}", patch, content_type=content_type)
        self.must("image", "add", str(self._system_image), "--name", "system")
        layout = oci.build(self.directory)
        for name, program in PROGRAMS.items():
            hosts.run("umoci", "config", "--image", layout, "--config.user=root", f"--config.cmd={program}")
            hosts.run("skopeo", "copy", f"oci:{layout}", f"oci-archive:{self.directory}/{name}.tar")
            self.must("image", "add", f"{self.directory}/{name}.tar", "--name", name)

    def popen_arguments(self, words, host):
        return self.lab.command(host, words), {"env": self.lab.environment(host)}

    def check_inside(self, cell):
        found = []
        for path in (path for state in self.states.values() for path in state.glob("log/*.log")):
            text = path.read_bytes()[self._log_sizes.get(path, 0) :]
            self._log_sizes[path] = self._log_sizes.get(path, 0) + len(text)
            found += re.findall(r".*\nTraceback(?:.*\n .*)*\n.*", text.decode(errors="replace"))
        found = [one for one in found if "No space left" not in one]
        assert not found, f"a process has logged a traceback: {found[0]}"

    def _processes(self, server):
        """Return the host of each process that runs a guest of this server, and its command line, by its ID."""
        found = {}
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            with suppress(OSError):
                if server in (line := path.read_text(errors="replace")) and re.search("qemu-system|lxc", line):
                    found |= {
                        int(path.parent.name): (k, line) for k, state in self.states.items() if str(state) in line
                    }
        return found

    def hosts_running(self, server):
        return {host for host, _ in self._processes(server).values()}

    def shell(self, server, script):
        """Run a script as root, as soon as the guest has booted, and return its output."""
        results = []

        def has_run():
            results.append(self.command("exec", "--user", "root", server, "--", "sh", "-ec", f"echo in; {script}"))
            return results[-1][0].startswith("in")

        wait_until(has_run, lambda: f"the guest runs a command: {results[-1][1]}", self.timeout_s, 0.5)
        output, errors, code = results[-1]
        assert not code, f"the guest cannot use its disks: {errors}"
        return output

    def _checksums(self, server, places, script="", formats="false"):
        mounted = [one for one in places if one in MOUNTS and self.kind.driver == "libvirt"]
        lines = [f"FORMAT='{formats}'", "mkdir -p /var", "rm -f /var/filler", *(MOUNTS[one] for one in mounted)]
        lines += [f"file={PATHS[one]}; {script} [ ! -e $file ] || md5sum $file" for one in places]
        lines += [f"umount {Path(PATHS[one]).parent}" for one in mounted]
        found = {
            path: checksum for checksum, path in re.findall(r"(\w{32}) +(\S+)", self.shell(server, "\n".join(lines)))
        }
        return {one: found.get(PATHS[one]) for one in places}

    def read(self, server, places):
        return self._checksums(server, places)

    def write(self, server, places):
        script = "dd if=/dev/urandom of=$file bs=4096 count=64 conv=fsync;"
        return self._checksums(server, places, script, "mke2fs -q")

    def wait_for_boot(self):
        if self.kind.driver == "libvirt" and self.server()["status"] == "ACTIVE":
            self.shell(self.id, "true")

    def _guest_pids(self) -> set[int]:
        if self.kind.driver == "libvirt":
            return set(self._processes(self.id))
        files = Path("/sys/fs/cgroup").glob(f"**/lxc.payload.{self.id}*/cgroup.procs")
        return {int(pid) for file in files for pid in file.read_text().split()}

    def boot_marks(self) -> set[object]:
        """Return the guest's processes. One that was killed has no command line while its exit waits for a disk."""
        alive: set[object] = set()
        for pid in self._guest_pids():
            with suppress(OSError):
                if Path(f"/proc/{pid}/cmdline").read_bytes():
                    alive.add(pid)
        return alive

    def kill_guest(self):
        pids = self._guest_pids()
        assert pids or self.kind.is_application, "the guest has no process"  # A program may be between two starts.
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    def wait_for_crash_loop(self):
        def crashes():
            answer = self.call("POST", f"/v2.1/servers/{self.id}/action", {"os-getConsoleOutput": {"length": 12}})
            return answer["output"].count("crashing")

        wait_until(lambda: crashes() >= 4, "the program has crashed four times", self.timeout_s, 0.5)

    def fill_guest(self):
        script = "size=$(df -k /var | awk 'END {print $4}'); fallocate -l $((size - 2000))K /var/filler"
        self.shell(self.id, f"{script}; ! cat /dev/zero >>/var/filler")

    def fill_host(self):
        """Fill the disk just before the guest writes, and wait until that write has had its effect."""
        [service] = self.get(f"/v2.1/os-services?host={self.server()[HOST]}&binary=nova-compute")
        if is_running := self.server()["status"] == "ACTIVE" and service["state"] == "up":
            script = "sleep 1; dd if=/dev/urandom of=/var/filler bs=4096 count=1000 conv=fsync"
            self.shell(self.id, f"setsid sh -c '{script}' </dev/null >/dev/null 2>&1 & sleep 0.1")
        small_disk.fill(self.states[HOME])
        deadline = time.monotonic() + 10 * is_running
        wait_until(lambda: self.server()["status"] == "PAUSED" or time.monotonic() > deadline, interval_s=0.3)

    def free_host(self):
        (self.states[HOME] / "filler").unlink(missing_ok=True)

    def set_link(self, host, is_up):
        port = f"p{self.lab.hosts[host].number}"
        hosts.run(
            "ip", "-n", self.switch.namespace, "link", "set", port, *(("master", "br0") if is_up else ("nomaster",))
        )

    def start_backup(self, repository):
        """Hold the backup's command for a moment, because the small disks are copied faster than a command starts."""
        backup = super().start_backup(repository)
        backup.send_signal(signal.SIGSTOP)
        gevent.spawn_later(BACKUP_PAUSE_S, backup.send_signal, signal.SIGCONT)
        return backup


def run(cells, results, release):
    """Run cells on a new cloud. The logs of its hosts are saved beside the results."""
    with ExitStack() as stack:
        runner.run(RealCloud(stack, release, results.path.with_suffix("")), cells, results, time.monotonic)
