"""A simulated lab of three machines, which an operator runs with the real commands."""

import itertools
import json
import shutil
import signal
import time
from contextlib import contextmanager

import gevent
from gevent.event import Event
from gevent.pywsgi import WSGIServer

from nova0.controller.db.backends import factory
from nova0.controller.db.operation_tables import UNFINISHED
from nova0.controller.replication import standby
from nova0.controller.volume.servers import exports
from nova0.host.compute.compute_host import ComputeHost
from nova0.host.virt.fake import FakeDriver, FakeMigration
from nova0.objects.states import PowerState, SourceState
from nova0.replica import store_copy
from tests.contract.lab import Lab
from tests.simulation import conductor
from tests.simulation.drivers import Drivers
from tests.simulation.system import loop
from tests.simulation.system.files import HYPERVISOR_FILE
from tests.simulation.system.kernel import KERNEL
from tests.waiting import wait_until

RESTART_PAUSE_S = 5.0  # The systemd unit waits this long before it repeats a failed start.
START_WITHIN_S = 300
IDLE_TIMERS_S, AWAKE_S = 14, 10
ON = (PowerState.RUNNING, PowerState.PAUSED)
_NAME_IN_POOL = "SELECT coalesce(name_id, id) FROM volume WHERE id = ?"


class Webhook:
    """Receives the alerts. `open` has the issues that have begun and not ended."""

    def __init__(self):
        self.began, self.open, self.status = [], {}, "200 OK"
        self._server = WSGIServer(("127.0.0.1", 0), self._receive, log=None)
        self._server.start()
        self.url = f"http://127.0.0.1:{self._server.server_port}/"

    def has(self, text):
        return any(text in one["what"] for one in self.open.values())

    def _receive(self, environ, start_response):
        message = json.loads(environ["wsgi.input"].read())
        KERNEL.note(f"alert ({self.status}): {message['text']}")
        start_response(self.status, [])
        if self.status != "200 OK":
            return []
        KERNEL.counts["alerts"] += 1
        self.began += message["began"]
        arrival = {"arrived_at": time.monotonic(), "message": message["text"]}
        self.open |= {one["id"]: one | arrival for one in message["began"]}
        for one in message["ended"]:
            self.open.pop(one["id"], None)
        return []


class Cloud(Lab):
    """lab1 begins as the controller, lab2 and lab3 are hosts, and lab3 is also the standby."""

    def __init__(self, **options):
        super().__init__(KERNEL.root, **options)
        self.standby, self.webhook, self._readers = self.machine("lab3"), Webhook(), {}
        self.has_standby = False
        self.given_up = set()  # The operator was told that the data of these resources is lost.
        self.never_ready = set()  # The creation of these resources may have failed, so they may have no data.
        self.on_rollback = []  # Each function gets the moment to which the database has returned.
        self.rollbacks, self.is_rolling_back, self.has_address_conflict = 0, False, False
        self.pet, self._numbers = "", itertools.count(4)  # Nobody touches the server `pet`.
        self.agents = {}  # It has the latest ComputeHost of each machine.
        self.request_begins = Event()  # A workload sets it.
        self.conductor, self.drivers = conductor.observe(), Drivers()
        self.causes = set()  # It has the names of the faults since the cloud was at rest.
        self.had_wrong_clock, self.users_wait = False, False
        self._cut_boots = set()  # A power cut has ended these boots of guests.
        self._given = {}  # It has the names of the exports that each host has received for each attachment.
        self._report_power_cuts()
        self._watch_agents()
        self._watch_connections()
        self._watch_guests()
        self._watch_copies()

    @property
    def hosts(self):
        return [one for one in self.machines if (one.state / "host-options.json").exists()]

    def start(self, has_standby=True, has_second_host=False):
        super().start()
        self.root_key = shutil.copy2(self.controller.state / "mesh/root.key", self.folder)
        self.admin.call("POST", "/nova0/v1/alert-destinations", {"alert_destination": {"url": self.webhook.url}})
        if has_standby or has_second_host:
            self.standby.join(self.controller.run("token").stdout)
            wait_until(lambda: len(self.sql("SELECT 1 FROM host")) == 2, "both hosts have reported")
        if has_standby:
            self.add_standby(self.standby)

    def issues(self):
        return self.admin.call("GET", "/nova0/v1/health-issues")["health_issues"]

    def status_of(self, server):
        return self.admin.call("GET", f"/v2.1/servers/{server}")["server"]["status"]

    def is_connected(self):
        members = {one["node"]: one["status"] for one in self.controller.ask("members") or ()}
        return all(members.get(f"{one.name}/host") == "up" for one in self.hosts)

    def broken_links(self):
        """Yield the pairs of hosts of which the first does not see the second."""
        for machine in self.hosts:
            members = {one["node"]: one["status"] for one in machine.ask("members", "host") or ()}
            yield from ((machine.name, one.name) for one in self.hosts if members.get(f"{one.name}/host") != "up")

    def operations(self):
        """Return the unfinished operations, except the cleanups that wait for a lost host in case it joins again."""
        names = {one.name for one in self.machines}
        query = f"SELECT kind, subject, step, error, data ->> 'host' FROM operation WHERE state IN {UNFINISHED}"
        return [row[:4] for row in self.sql(query) if row[2] != "await_host" or row[4] in names]

    def sql(self, statement, *values, machine=None):
        """Keep one connection for as long as a controller runs, because a new one must parse the schema."""
        process = self.process(machine or self.controller, "controller")
        if not process or not statement.lstrip().startswith("SELECT"):
            return super().sql(statement, *values, machine=machine)
        if process not in self._readers:
            self._readers[process] = factory.connect((machine or self.controller).state / "store.sqlite", write=False)
            process.on_end.append(self._readers[process].close)
            KERNEL.current.files.pop(self._readers[process].connection())  # It must outlive a host that asks first.
        return self._readers[process].rows(statement, values)

    @contextmanager
    def rolling_back(self, moment):
        """Surround a return of the database to `moment`, and tell the workloads."""
        self.is_rolling_back = True
        yield
        self.is_rolling_back, self.has_address_conflict, self.rollbacks = False, False, self.rollbacks + 1
        for callback in self.on_rollback:
            callback(moment)

    def wait_for_work(self, rng):
        """Return during or soon after the next request. A fault at a random time would mostly hit an idle cloud."""
        self.request_begins.clear()
        self.request_begins.wait(5)
        gevent.sleep(10 ** rng.uniform(-2.5, 0))

    def guests(self, machine):
        path = machine.state / HYPERVISOR_FILE
        return json.loads(path.read_text()) if path.exists() else {}

    def pools(self):
        return {
            one.name: self.agents[one.name].volumes.drivers["fake"] for one in self.hosts if one.name in self.agents
        }

    def in_guest(self, server, act):
        """Let a running guest do something by itself. `act` gets the driver, in the process of the guest's host."""
        for machine in self.hosts:
            if process := self.process(machine, "host"):
                self.causes.add("guest_failures")
                process.loop.run_callback(gevent.spawn, self._act_in_guest, machine, server, act)

    def _act_in_guest(self, machine, server, act):
        driver = self.agents[machine.name].guests.driver
        if (guest := driver.find(server)) and guest.power_state == PowerState.RUNNING:
            KERNEL.note(f"FAULT the guest {server} fails")
            act(driver)

    def process(self, machine, name):
        return next((one for one in KERNEL.processes.values() if one.name == f"{machine.name}/{name}"), None)

    def power_off(self, machine):
        KERNEL.computer(machine.name).power_off()
        if guests := self.guests(machine):
            off = {uuid: one | {"power": PowerState.SHUTDOWN} for uuid, one in guests.items() if one["power"] in ON}
            (machine.state / HYPERVISOR_FILE).write_text(json.dumps(guests | off))
            self._cut_boots |= {(machine.name, uuid, one["boots"]) for uuid, one in off.items()}

    def power_on(self, machine):
        """Start nova0 as the systemd unit does, until it runs or the power fails again."""
        if not (computer := KERNEL.computer(machine.name)).is_on:
            computer.power_on()
        deadline = time.monotonic() + START_WITHIN_S
        while computer.is_on and (done := machine.run("up", "--daemon", "--no-seed", code=None)).returncode:
            KERNEL.note(f"{machine.name} has not started: {done.stderr}")
            assert time.monotonic() < deadline, f"{machine.name} does not start: {done.stderr}"
            gevent.sleep(RESTART_PAUSE_S)

    def skip(self, seconds):
        """Skip idle time as a suspended machine does, and let the periodic tasks that it has passed run once."""
        KERNEL.suspend(seconds)
        loop.expire_timers(IDLE_TIMERS_S)
        gevent.sleep(AWAKE_S)

    def wipe(self, machine):
        """Replace a machine that is off with an empty one of the same name."""
        shutil.rmtree(machine.state)
        KERNEL.computer(machine.name).power_on()

    def add_host(self):
        machine = self.machine(f"lab{next(self._numbers)}")
        machine.join(self.controller.run("token").stdout)
        return machine

    def add_standby(self, machine):
        self.standby, self.has_standby = machine, True
        self.controller.run("standby", "add", machine.name)
        self.wait_for_copy()

    def wait_for_copy(self):
        moment = time.monotonic()
        wait_until(lambda: (self.copied_until() or 0) > moment, "the standby has a current copy", 120, 1)

    def wait_for_loss(self):
        """Wait until the standby regards the controller as down."""

        def members():
            return {one["node"]: one["status"] for one in self.standby.ask("members", "host")}

        wait_until(lambda: members()[f"{self.controller.name}/controller"] == "down", members, 120, 1)

    def copied_until(self):
        """Return the time up to which the standby claims to have every change."""
        asked_at, status = time.monotonic(), self.standby.ask("replica.status", "host") or {}
        return None if status.get("age_s") is None else asked_at - status["age_s"]

    def signal(self, machine, number):
        for name in ("supervise", "controller", "host"):
            if process := self.process(machine, name):
                process.send_signal(number)

    def kill(self, machine):
        self.signal(machine, signal.SIGKILL)

    def _report_power_cuts(self):
        """Let a live migration tell a guest that a power cut has ended from one that has shut down, as libvirt does."""
        outcome = FakeMigration.outcome

        def reported(migration, uuid):
            driver, state = migration._driver, outcome(migration, uuid)
            is_cut = state == SourceState.STOPPED and (driver.host, uuid, driver._guest(uuid).boots) in self._cut_boots
            return SourceState.LOST if is_cut else state

        FakeMigration.outcome = reported

    def _watch_agents(self):
        open_host = ComputeHost.open

        def opened(agent):
            self.agents[agent.host] = agent
            return open_host(agent)

        ComputeHost.open = opened

    def _watch_connections(self):
        connect = exports.connection

        def noted(store, bus, is_down, state_dir, host, uuid, attachment):
            connection = connect(store, bus, is_down, state_dir, host, uuid, attachment)
            self._given.setdefault((host, attachment), set()).add(connection.export.name)
            return connection

        exports.connection = noted

    def is_closed(self, volume, machine, attachment):
        """Return whether a volume has none of the exports that a machine has received for an attachment.

        An unreachable guest keeps such a dead disk at first.
        """
        copies = [pool.volumes[volume] for pool in self.pools().values() if volume in pool.volumes]
        served = {export.name for one in copies for export in one.exports if export.host == machine.name}
        return bool(copies) and served.isdisjoint(self._given.get((machine.name, attachment), served))

    def _watch_guests(self):
        """Check after each change of any guest that no server runs twice, and that no volume is used twice."""
        save = FakeDriver._save

        def checked(driver):
            save(driver)
            users = {}
            for machine in self.hosts:
                for uuid, guest in self.guests(machine).items():
                    is_running = guest["power"] in ON and guest["migration"] != "held"
                    uses = {uuid: "", **{volume: attachment for attachment, volume in guest["volumes"].items()}}
                    for used, attachment in uses.items() if is_running else ():
                        users.setdefault(used, []).append((machine, uuid, attachment))
            for used, both in ((used, both) for used, both in users.items() if both[1:]):
                [name] = [name for (name,) in self.sql(_NAME_IN_POOL, used)] or [used]
                open_for = [(one.name, uuid) for one, uuid, through in both if not self.is_closed(name, one, through)]
                if open_for[1:]:
                    KERNEL.fail(f"{used} is in use twice: by {open_for[0]} and by {open_for[1]}")

        FakeDriver._save = checked

    def _watch_copies(self):
        """Check each copy that a standby accepts for the files that it lists, because any copy may be promoted."""
        take_snapshot, write, listed = standby._take_snapshot, store_copy.Files.write, {}

        def noted(source, target):
            mark, names = take_snapshot(source, target)
            listed.clear()
            listed[mark] = {name for name in names if (source.parent / name).exists()}
            return mark, names

        def checked(files, record):
            is_new = (before := files.read()) and before.file != record.file
            write(files, record)
            names = listed.get(record.mark, ()) if is_new else ()
            if missing := sorted(name for name in names if not (files.root / name).exists()):
                KERNEL.fail(f"the standby has accepted a copy without {missing}")

        standby._take_snapshot, store_copy.Files.write = noted, checked
