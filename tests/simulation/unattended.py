"""Runs a workload beside random faults, and then checks that the cloud recovers and has raised the right alerts."""

import random
import time
from collections import Counter
from contextlib import suppress

import gevent
from gevent.event import Event

from tests.simulation import faults, recoveries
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
FAULT_DURATIONS_S = (0.1, 1, 3, 10, 30, 60)
WEIGHTS = ((12, 1, 5), (1, 0, 6))  # A seed uses one of these ratios of storms, blackouts and recoveries.
MAX_DRIFT = 0.001
# After these faults, an issue may stay until an operator does what it says.
OPERATOR_CHECKS = {"wrong_clock": "retention"}


class Run:
    def __init__(self, seed):
        self.rng, self.kind, self.used = random.Random(seed), (Services, Servers)[seed % 2], Counter()
        self.cloud = Cloud(**Servers.options(self.rng) if self.kind is Servers else {})

    def run(self):
        cloud, rng = self.cloud, self.rng
        cloud.start()
        for machine in cloud.machines:
            KERNEL.computer(machine.name).drift(1 + rng.uniform(-MAX_DRIFT, MAX_DRIFT))
        self.workload = self.kind(cloud, rng)
        cloud.pet = self.create_pet()
        is_healthy, done = rng.random() < 0.05, Event()
        weights = rng.choice(WEIGHTS)
        clients = [gevent.spawn(self.work, done) for _ in range(CLIENTS)]
        for _ in range(ROUNDS):
            gevent.sleep(QUIET_S / ROUNDS if is_healthy else rng.uniform(1, 10))
            if not is_healthy:
                rng.choices((self.storm, self.blackout, self.recovery), weights)[0]()
                self.sign_in_again()
        done.set()
        gevent.joinall(clients)
        self.settle()
        assert not (is_healthy and cloud.webhook.began), f"a healthy cloud has sent alerts: {cloud.webhook.began}"
        if rng.random() < 0.15:
            self.lasting_failure(*rng.choice(faults.lasting(cloud)))
            self.settle()
        elif rng.random() < 0.3 and self.kind is Services:
            self.workload.purge(self.storm)
            self.settle()

    def sign_in_again(self):
        """A wrong clock and a later restart may end all tokens early, which is the safe choice."""

        def has_signed_in():
            with suppress(*FAILURES):
                return [one.sign_in() for one in (self.cloud.admin, self.workload.tenant)]

        if self.used["wrong_clock"]:
            wait_until(has_signed_in, "a sign-in", RECOVERY_S, 2)

    def work(self, done):
        try:
            while not done.is_set():
                self.workload.step()
        except Exception:
            KERNEL.fail_with_traceback()

    def create_pet(self):
        """Create a server that nobody touches again, with a volume on the other host."""
        admin, (first, second) = self.cloud.admin, self.rng.sample(self.cloud.hosts, 2)
        volume = admin.create("volumes")
        pool = admin.call("GET", f"/volume/v3/volumes/{volume}")["volume"]["os-vol-host-attr:host"]
        mapping = [{"uuid": volume, "source_type": "volume", "destination_type": "volume", "boot_index": -1}]
        host = (second if pool.startswith(first.name) else first).name
        body = {"name": "pet", "imageRef": admin.need("images"), "flavorRef": "42", "networks": "none", "host": host}
        id = admin.call("POST", "/v2.1/servers", {"server": body | {"block_device_mapping_v2": mapping}})["server"][
            "id"
        ]
        wait_until(lambda: self.cloud.status_of(id) == "ACTIVE", "the first server is active", interval_s=0.2)
        self.cloud.wait_for_copy()
        return id

    def apply(self, fault, machine, meanwhile):
        KERNEL.note(f"FAULT {fault.__name__} begins on {machine.name}")
        self.used[fault.__name__] += 1
        KERNEL.counts[f"fault: {fault.__name__}"] += 1
        with fault(self.cloud, machine, self.rng):
            meanwhile()
            KERNEL.note(f"FAULT {fault.__name__} ends on {machine.name}")

    def overlap(self, plan):
        def one(fault, machine, delay_s, duration_s):
            gevent.sleep(delay_s)
            self.cloud.wait_for_work(self.rng)
            self.apply(fault, machine, lambda: gevent.sleep(duration_s))

        gevent.joinall([gevent.spawn(one, *entry) for entry in plan], raise_error=True)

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
        action = self.rng.choice(recoveries.ALL)
        wait_until(self.cloud.is_connected, "all machines are connected", RECOVERY_S, 2)
        KERNEL.note(f"FAULT {action.__name__} begins")
        KERNEL.counts[f"fault: {action.__name__}"] += 1
        action(self.cloud, self.rng)

    def lasting_failure(self, fault, machine):
        webhook = self.cloud.webhook

        def is_reported():
            names = (machine.name, "controller") if machine is self.cloud.controller else (machine.name,)
            new = [one for one in webhook.began[before:] if one["check"] not in OPERATOR_CHECKS.values()]
            return any(name in f"{one['host']} {one['what']}" for one in new for name in names)

        def is_quiet():
            return all(one["check"] in OPERATOR_CHECKS.values() for one in webhook.open.values())

        wait_until(is_quiet, lambda: f"the end of {webhook.open}", RECOVERY_S, 5)
        before, what = len(webhook.began), f"an alert about {fault.__name__} on {machine.name}"
        self.apply(fault, machine, lambda: wait_until(is_reported, what, ALERT_S, 1))

    def settle(self):
        self.sign_in_again()
        deadline, pause_s = time.monotonic() + RECOVERY_S, 2
        while found := self.complaints():
            KERNEL.note(f"not yet settled: {found}"[:600])
            assert time.monotonic() < deadline, f"the cloud has not recovered within {RECOVERY_S} s:\n" + "\n".join(
                found
            )
            gevent.sleep(pause_s := min(pause_s * 1.5, 120))
        assert not RECORDER.tracebacks, RECORDER.tracebacks[0]

    def complaints(self):
        """Return what differs from the desired state, except what a health issue has told the operator."""
        if operations := self.cloud.operations():
            return [f"an operation has not ended: {one}" for one in operations]
        try:
            found, issues = list(self.workload.complaints()), self.cloud.issues()
            if (status := self.cloud.status_of(self.cloud.pet)) != "ACTIVE":
                found.append(f"the server {self.cloud.pet}, which nobody has touched, is {status}")
        except (*FAILURES, FileNotFoundError) as error:
            return [f"the cloud cannot be read: {error}"]
        found += [f"{one} does not see {other}" for one, other in self.cloud.broken_links()]
        allowed = {check for fault, check in OPERATOR_CHECKS.items() if self.used[fault]}
        alerted = {one["what"] for one in self.cloud.webhook.open.values() if one["check"] in allowed}
        return found + [f"a health issue has stayed: {one}" for one in issues if one["what"] not in alerted]


def main(seed):
    Run(seed).run()
