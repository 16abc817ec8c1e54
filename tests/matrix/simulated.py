"""The cloud of the matrix in the deterministic simulation."""

import json
import sqlite3
import sys
from contextlib import closing

import gevent

from nova0.alerting import tracker
from nova0.cli.checks import images
from nova0.objects.states import PowerState
from tests.machine import FakeMachine
from tests.matrix import simulated_drivers as drivers
from tests.matrix.cloud import HOME, HOSTS, IMAGES, OPTIONS, Cloud
from tests.matrix.operations import ROOT, ROWS, SHARE, VOLUME
from tests.simulation.system.kernel import KERNEL
from tests.simulation.system.setup import RECORDER

DRIVERS = ",".join(f"{drivers.__name__}:{name}" for name in ("Machines", "Containers"))
BACKUP_S = 3.0


class SimulatedCloud(Cloud):
    def __init__(self):
        super().__init__()
        drivers.install()
        tracker.FLAPPING_AFTER = sys.maxsize  # The cells repeat each fault, which would delay the end of its alert.
        images.pull_sandbox = lambda _: []  # This check of `nova0 doctor` starts a real interpreter.
        self.directory = KERNEL.root
        options = OPTIONS | {"NOVA0_COMPUTE_DRIVER": DRIVERS, "NOVA0_SHAREABLE_DIRECTORIES": f"{KERNEL.root}/shares"}
        self.machines = {name: FakeMachine(KERNEL.root / name, **options) for name in HOSTS}
        self.states = {name: one.state for name, one in self.machines.items()}
        first, *others = self.machines.values()
        self.port, self.home = int(first.port), first.home
        first.run("up", "--daemon", "--port", first.port)
        for machine in others:
            machine.join(first.run("token").stdout)
        self.prepare()

    def add_images(self):
        container = {"disk_format": "root-tar", "hw_vm_mode": "exe"}
        application = container | {"img_oci_config": json.dumps({"Cmd": ["serve"]})}
        for name, properties in {"vm": {}, "system": container, "oci": application, "repaired": application}.items():
            body = {"name": name, "disk_format": "raw", "container_format": "bare"} | properties
            id, data = self.call("POST", IMAGES, body)["id"], (drivers.archive if properties else drivers.sector)(None)
            self.call("PUT", f"{IMAGES}/{id}/file", data, content_type="application/octet-stream")

    def popen_arguments(self, words, host):
        machine = self.machines[host]
        return [machine.python, "-m", "nova0.cli.main", *words], {"env": machine.environment, "cwd": machine.folder}

    def check_inside(self, cell):
        """Also verify that a row runs the kinds of operation that it lists."""
        found, RECORDER.tracebacks = RECORDER.tracebacks, []
        assert not found, f"a process has logged a traceback: {found[0]}"
        if cell and (cell.equipment, cell.state) == ("equipped", "running") and cell.is_supported():
            with closing(sqlite3.connect(self.states["lab1"] / "store.sqlite")) as store:
                ran = {kind for (kind,) in store.execute("SELECT DISTINCT kind FROM operation")}
            assert not (missing := set(ROWS[cell.operation].kinds.split()) - ran), f"the row has not run {missing}"

    def _drivers_running(self, server):
        on = (PowerState.RUNNING, PowerState.PAUSED)
        return [one for one in drivers.DRIVERS.values() if server in one._all and one._all[server].power in on]

    def hosts_running(self, server):
        return {one.host for one in self._drivers_running(server)}

    def boot_marks(self) -> set[object]:
        return {(one.host, one._all[self.id].boots) for one in self._drivers_running(self.id)}

    def _places(self, server):
        """Return the driver of a running guest, its root disk, its volume and its share."""
        [driver] = self._drivers_running(server)
        guest, shares = driver._all[server], drivers.SHARES[driver.host, server]
        assert guest.power == PowerState.RUNNING and not guest.frozen, "the guest is paused or frozen"
        volume = next(map(drivers.exported, guest.volumes), None)
        return driver, driver.root_disk(server), volume, shares.get("files") and shares["files"] / "data"

    def read(self, server, places):
        _, root, volume, share = self._places(server)
        found = {
            ROOT: drivers.word_in(root.read_bytes()),
            VOLUME: volume and volume[0].words[volume[1], None],
            SHARE: share and share.exists() and share.read_text(),
        }
        return {one: found[one] for one in places}

    def write(self, server, places):
        driver, root, volume, share = self._places(server)
        words = {one: f"data-{next(self._numbers)}." for one in places}
        root.write_bytes(driver.encode(words[ROOT]))
        if VOLUME in places:
            volume[0].words[volume[1], None] = words[VOLUME]
        if SHARE in places:
            share.write_text(words[SHARE])
        return words

    def _on_host(self, method):
        """Let the guest of `web` do something, in the process of its host."""
        for driver in self._drivers_running(self.id):
            [process] = [one for one in KERNEL.processes.values() if one.name == f"{driver.host}/host"]
            process.loop.run_callback(gevent.spawn, getattr(driver, method), self.id)
        gevent.sleep(1)

    def kill_guest(self):
        self._on_host("crash")

    def wait_for_crash_loop(self):
        gevent.sleep(6)

    def fill_guest(self):
        """Do nothing, because no operation writes into the file system of a simulated guest."""

    def fill_host(self):
        KERNEL.computer(HOME).is_full = True
        if self.server()["status"] == "ACTIVE":
            self._on_host("starve")

    def free_host(self):
        KERNEL.computer(HOME).is_full = False

    def set_link(self, host, is_up):
        links = {frozenset((host, other)) for other in HOSTS if other != host}
        KERNEL.partitions = KERNEL.partitions - links if is_up else KERNEL.partitions | links
        KERNEL.network_changed()

    def start_backup(self, *words):
        drivers.Machines.copy_s = BACKUP_S
        try:
            return super().start_backup(*words)
        finally:
            drivers.Machines.copy_s = 0
