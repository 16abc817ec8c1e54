"""An administrator who asks for every operation on servers, and the rules of tests/operations/checker.py."""

import gevent
import requests

from tests.contract.lab import Tenant
from tests.operations import checker
from tests.operations.cases import CASES, OPTIONS
from tests.operations.client import Client
from tests.operations.explorer import fitting
from tests.simulation.system.kernel import KERNEL

SERVERS, VOLUMES, MEAN_PAUSE_S = 3, 2, 2.0
ON_VOLUMES = ("attach-volume", "attach-volume", "detach-volume", "swap-volume")


class Servers(Client):
    options = {f"NOVA0_{name.upper()}": str(value) for name, value in OPTIONS.items()}
    pause_s = 0.5

    def __init__(self, cloud, rng):
        super().__init__()
        self.cloud, self.rng, self.url, self.session = cloud, rng, cloud.url, requests.Session()
        self.tenant: Tenant = cloud.admin
        self.session.trust_env, self.session.headers["X-Auth-Token"] = False, self.tenant.token
        self.image, self.network = self.tenant.need("images"), self.tenant.need("networks")
        self.tenant.need("subnets")
        for _ in range(VOLUMES):
            self.new_volume()
        cloud.on_rollback.append(lambda _: self.history.clear())

    controller_dir = property(lambda self: self.cloud.controller.state)
    store_location = property(lambda self: self.controller_dir / "store.sqlite")
    host_dirs = property(lambda self: {one.name: one.state for one in self.cloud.hosts})

    def step(self):
        rng = self.rng
        gevent.sleep(rng.expovariate(1 / MEAN_PAUSE_S))
        if self.cloud.is_rolling_back:  # The operator has asked the users to wait.
            return
        query = (
            "SELECT uuid, vm_state, task_state FROM instance WHERE deleted_at IS NULL AND name LIKE 's%' ORDER BY id"
        )
        uuid, vm_state, task = rng.choice(found) if len(found := self.sql(query)) >= SERVERS else ("", "", None)
        if not uuid:
            name = "boot"
        elif rng.random() < 0.05:  # A deletion or a hard reboot also ends an operation that is in progress.
            name = rng.choice([name for name, case in CASES.items() if name != "boot" and case.drawn])
        elif task:
            return
        else:
            name = rng.choice([*fitting(vm_state), *ON_VOLUMES * (vm_state == "active")])
        asked = CASES[name].ask(self, uuid)
        KERNEL.note(f"{name} {asked.server}: {asked.status}")
        KERNEL.counts["acknowledged requests" if asked.status in (200, 202, 204) else "failed requests"] += 1

    def complaints(self):
        found = checker.complaints(self)  # The copy of a forgotten operation stays for three days.
        return [one for one in found if not (self.cloud.rollbacks and ": copies: " in one)]
