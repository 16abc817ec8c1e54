"""Runs a workload beside random faults, and then checks that the cloud recovers and has raised the right alerts."""

import logging
import random
import time
from contextlib import contextmanager, nullcontext, suppress

import gevent
from gevent.event import Event

from nova0.alerting.tracker import QUIET_S as FLAPPING_S
from tests.simulation import causes, faults, recoveries, traps
from tests.simulation.cloud import Cloud
from tests.simulation.servers import Servers
from tests.simulation.services import FAILURES, Services
from tests.simulation.system.kernel import KERNEL
from tests.simulation.system.setup import RECORDER
from tests.waiting import wait_until

CLIENTS, ROUNDS = 2, 3
RECOVERY_S = 1200  # The cloud must be in the desired state this long after the last fault.
ALERT_S = 300  # A failure that lasts this long must have caused an alert.
QUIET_S = 90  # A healthy cloud is watched for this long, which is twice the longest delay of an alert.
PHASE_S = 24  # The users work for this long in a phase.
FAULT_DURATIONS_S = (0.1, 1, 3, 10, 30, 60)
WEIGHTS = ((12, 1, 5), (1, 0, 6))  # A seed uses one of these ratios of storms, blackouts and recoveries.
MAX_DRIFT = 0.001
# An issue of these checks stays until a person does what it says.
OWNER_CHECKS = ("servers", "backup_plans", "cloud_backups")


class Run(logging.Handler):
    def __init__(self, seed):
        super().__init__()
        self.rng, self.kind = random.Random(seed), Servers if seed % 4 else Services
        self.has_rare_faults = seed % 50 == 1
        self.cloud = Cloud(**Servers.options(self.rng) if self.kind is Servers else {})

    def run(self):
        cloud, rng = self.cloud, self.rng
        cloud.start(has_standby=self.kind is Services or rng.random() < 0.15, has_second_host=True)
        for machine in cloud.machines:
            KERNEL.computer(machine.name).drift(1 + rng.uniform(-MAX_DRIFT, MAX_DRIFT))
        self.workload = self.kind(cloud, rng)
        cloud.pet, cloud.drivers.max_delay_s = self.create_pet(), rng.choice((0, 0.2, 2))
        logging.getLogger("nova0").addHandler(self)
        (self.run_lab if self.kind is Servers else self.run_services)()
        self.wait_for_alerts(must_end=True)

    def run_lab(self):
        """Let phases with one kind of fault follow each other, so that each failure has few possible causes."""
        rng = self.rng
        phases = [self.calm, self.nights, self.storms, self.damage, *map(self.trapped, rng.sample(traps.ALL, 3))]
        for phase in (self.damage, *rng.sample(phases, len(phases)), *[self.recovery] * rng.choice((0, 1, 1, 2))):
            KERNEL.note(f"PHASE {phase.__name__}")
            with nullcontext() if phase in (self.nights, self.damage) else self.working():
                phase()
            self.settle()
        if rng.random() < 0.2:
            self.lasting_failure(*rng.choice(faults.lasting(self.cloud)), is_refused=rng.random() < 0.5)
        self.settle()
        self.cloud.pet = ""
        self.workload.delete_everything()
        self.settle()
        if self.has_rare_faults:
            self.rare_faults()
        wait_until(lambda: not self.unexplained_issues(()), self.cloud.issues, RECOVERY_S, 15)

    def run_services(self):
        cloud, rng = self.cloud, self.rng
        is_healthy, weights = rng.random() < 0.05, rng.choice(WEIGHTS)
        with self.working():
            for _ in range(ROUNDS):
                gevent.sleep(QUIET_S / ROUNDS if is_healthy else rng.uniform(1, 10))
                if not is_healthy:
                    rng.choices((self.storm, self.blackout, self.recovery), weights)[0]()
                    self.sign_in_again()
        self.settle()
        assert not (is_healthy and cloud.webhook.began), f"a healthy cloud has sent alerts: {cloud.webhook.began}"
        if rng.random() < 0.3:
            self.lasting_failure(*rng.choice(faults.lasting(cloud)), is_refused=rng.random() < 0.5)
        elif rng.random() < 0.5:
            self.workload.purge(self.storm)
        self.settle()

    def emit(self, record):
        """Fail at the log line of a repair that no fault explains."""
        if not causes.explains_log(known := self.cloud.causes, text := record.getMessage()):
            KERNEL.fail(f"an audit has repaired what {sorted(known)} cannot explain: {text}")

    def sign_in_again(self):
        """A wrong clock and a later restart may end all tokens early, which is the safe choice."""

        def has_signed_in():
            with suppress(*FAILURES):
                return [one.sign_in() for one in (self.cloud.admin, self.workload.tenant)]

        if self.cloud.had_wrong_clock or KERNEL.skipped_s:
            wait_until(has_signed_in, "a sign-in", RECOVERY_S, 2)

    @staticmethod
    def checked(function, *arguments):
        try:
            function(*arguments)
        except Exception:
            KERNEL.fail_with_traceback()

    @contextmanager
    def working(self):
        def work():
            while not done.is_set():
                self.may_work.wait()
                self.workload.step()

        done, self.may_work = Event(), Event()
        self.may_work.set()
        clients = [gevent.spawn(self.checked, work) for _ in range(CLIENTS)]
        yield
        done.set()
        self.may_work.set()
        gevent.joinall(clients)

    def create_pet(self):
        """Create a server that nobody touches again, with a volume on the other host."""
        admin, (first, second) = self.cloud.admin, self.rng.sample(self.cloud.hosts, 2)
        volume = admin.create("volumes")
        path = f"/volume/v3/volumes/{volume}"
        pool = admin.call("PUT", path, {"volume": {"name": "pet"}}) and admin.call("GET", path)["volume"]
        mapping = [{"uuid": volume, "source_type": "volume", "destination_type": "volume", "boot_index": -1}]
        host = (second if pool["os-vol-host-attr:host"].startswith(first.name) else first).name
        body = {"name": "pet", "imageRef": admin.need("images"), "flavorRef": "42", "networks": "none", "host": host}
        made = admin.call("POST", "/v2.1/servers", {"server": body | {"block_device_mapping_v2": mapping}})["server"]
        wait_until(lambda: self.cloud.status_of(made["id"]) == "ACTIVE", "the first server is active", interval_s=0.2)
        if self.cloud.has_standby:
            self.cloud.wait_for_copy()
        return made["id"]

    def note_fault(self, name):
        self.cloud.causes.add(name)
        KERNEL.counts[f"fault: {name}"] += 1

    def apply(self, fault, machine, meanwhile):
        KERNEL.note(f"FAULT {fault.__name__} begins on {machine.name}")
        self.note_fault(fault.__name__)
        with fault(self.cloud, machine, self.rng):
            meanwhile()
            KERNEL.note(f"FAULT {fault.__name__} ends on {machine.name}")

    def overlap(self, plan):
        def one(fault, machine, delay_s, duration_s):
            gevent.sleep(delay_s)
            self.cloud.wait_for_work(self.rng)
            self.apply(fault, machine, lambda: gevent.sleep(duration_s))

        gevent.joinall([gevent.spawn(one, *entry) for entry in plan], raise_error=True)

    def calm(self):
        gevent.sleep(PHASE_S)

    def trap(self, trap):
        self.note_fault(trap.__name__)
        return trap(self)

    def trapped(self, trap):
        def phase():
            with self.trap(trap):
                gevent.sleep(1.5 * PHASE_S)
                self.may_work.clear()

        phase.__name__ = trap.__name__
        return phase

    def nights(self):
        """Skip some days, on each of which the plans and the periodic tasks run, sometimes beside a fault."""
        for _ in range(self.rng.randint(2, 3)):
            with self.working():
                gevent.sleep(PHASE_S / 4)
            self.settle()
            with self.trap(self.rng.choice(traps.ALL)) if self.rng.random() < 0.3 else nullcontext():
                self.cloud.skip(self.rng.choice((1, 1, 1, 8)) * faults.DAY_S)
            self.settle()

    def storms(self):
        for _ in range(2):
            (self.blackout if self.rng.random() < 0.05 else self.storm)()

    def storm(self):
        """Let up to three different faults overlap."""
        rng = self.rng
        chosen = dict.fromkeys(rng.choices(faults.TRANSIENT, k=rng.randint(1, 3)))
        durations = (rng.choice(FAULT_DURATIONS_S) * rng.uniform(0.5, 1) for _ in chosen)
        self.overlap([(one, rng.choice(self.cloud.machines), rng.uniform(0, 3), next(durations)) for one in chosen])

    def blackout(self):
        """Cut the power of all machines, which return in any order."""
        self.overlap([(faults.power_cut, one, 0, self.rng.uniform(1, 150)) for one in self.cloud.machines])

    def recovery(self):
        action = self.rng.choice([*recoveries.ALL, *[recoveries.evacuate] * 3 * (self.kind is Servers)])
        wait_until(self.cloud.is_connected, "all machines are connected", RECOVERY_S, 2)
        self.need_standby()
        if evacuates := action is recoveries.evacuate and self.kind is Servers:
            for machine in self.cloud.hosts:  # Most other servers have a volume or a share on their host.
                self.workload.boot_on(machine.name)
            gevent.sleep(3)
        KERNEL.note(f"FAULT {action.__name__} begins")
        self.note_fault(action.__name__)
        with self.trap(traps.failing_drivers) if evacuates and self.rng.random() < 0.5 else nullcontext():
            action(self.cloud, self.rng)

    def need_standby(self):
        if not self.cloud.has_standby:
            self.cloud.add_standby(self.cloud.standby)

    def lasting_failure(self, fault, machine, is_refused=False):
        webhook = self.cloud.webhook
        self.need_standby()  # It reports the failures of the controller.
        if self.cloud.sql("SELECT 1 FROM host WHERE host = ? AND disabled", machine.name):  # Its outage is expected.
            self.cloud.controller.run("undrain", machine.name)

        def is_reported():
            names = (machine.name, "controller") if machine is self.cloud.controller else (machine.name,)
            new = [one for one in webhook.began[before:] if one["check"] not in (*OWNER_CHECKS, "retention")]
            return any(name in f"{one['host']} {one['what']}" for one in new for name in names)

        self.wait_for_alerts(must_end=True)
        before, what = len(webhook.began), f"an alert about {fault.__name__} on {machine.name}"

        self.apply(fault, machine, lambda: self.await_alert(is_reported, what, is_refused))

    def rare_faults(self):
        """Cause what the random faults reach in only some batches."""
        self.damage(faults.failing_task)
        traps.deletion_during_a_plan(self)
        traps.failed_extension(self)
        self.settle()
        self.workload.delete_everything()
        self.settle()

    def damage(self, fault=None):
        fault, is_refused = fault or self.rng.choice(faults.damages(self.workload)), self.rng.random() < 0.3
        KERNEL.note(f"FAULT {fault.__name__} begins")
        self.note_fault(fault.__name__)
        with fault(self.workload) as text:
            self.await_alert(lambda: self.cloud.webhook.has(text), f"an alert that says '{text}'", is_refused)

    def await_alert(self, has_arrived, what, is_refused):
        if is_refused:  # The alert must then arrive when the destination works again.
            self.apply(
                faults.failing_destination, self.cloud.controller, lambda: gevent.sleep(self.rng.uniform(60, 200))
            )
        wait_until(has_arrived, what, ALERT_S * (2 if is_refused else 1), 2)

    def wait_for_alerts(self, must_end):
        """Wait until each health issue has its alert. With `must_end`, all other alerts must have ended too."""

        def differences():
            issues = {_subject(one) for one in self.cloud.issues()}
            alerts = {_subject(one): one["what"] for one in self.cloud.webhook.open.values()}
            unended = [f"the end of {what}" for key, what in alerts.items() if must_end and key not in issues]
            return unended + [f"an alert about {key}" for key in sorted(issues - alerts.keys())]

        wait_until(lambda: not differences(), differences, FLAPPING_S + ALERT_S, 30)

    def settle(self):
        self.sign_in_again()
        deadline, pause_s = time.monotonic() + RECOVERY_S, 1
        while found := self.complaints():
            KERNEL.note(f"not yet settled: {found}"[:600])
            lines = "\n".join(found)
            assert time.monotonic() < deadline, f"the cloud has not recovered within {RECOVERY_S} s:\n{lines}"
            gevent.sleep(pause_s := min(pause_s * 1.5, 120))
        assert not RECORDER.tracebacks, RECORDER.tracebacks[0]
        self.workload.settled()
        self.cloud.causes &= causes.RECOVERIES

    def complaints(self):
        """Return what differs from the desired state, except what a health issue has told the operator."""
        jobs = self.cloud.sql("SELECT kind, stage FROM backup_job WHERE finished_at IS NULL")
        if operations := self.cloud.operations() + jobs:
            return [f"an operation has not ended: {one}" for one in operations]
        try:
            found, issues = list(self.workload.complaints()), self.unexplained_issues(OWNER_CHECKS)
            if self.cloud.pet and (status := self.cloud.status_of(self.cloud.pet)) != "ACTIVE":
                found.append(f"the server {self.cloud.pet}, which nobody has touched, is {status}")
        except (*FAILURES, FileNotFoundError) as error:
            return [f"the cloud cannot be read: {error}"]
        found += [f"{one} does not see {other}" for one, other in self.cloud.broken_links()]
        return found + [f"a health issue has stayed: {one}" for one in issues]

    def unexplained_issues(self, allowed):
        """Return the health issues, except those of the allowed checks whose alerts have arrived."""
        # Retention makes up for a wrong clock, or for days without a controller, at four times the real pace.
        allowed = (*allowed, *["retention"] * bool(self.cloud.had_wrong_clock or KERNEL.skipped_s))
        alerted = {_subject(one) for one in self.cloud.webhook.open.values() if one["check"] in allowed}
        return [one for one in self.cloud.issues() if _subject(one) not in alerted]


def _subject(issue):
    return issue["server"] or issue["host"]


def main(seed):
    Run(seed).run()
