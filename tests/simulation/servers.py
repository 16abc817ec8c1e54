"""An administrator who asks for every operation on servers, and the rules of tests/operations/checker.py."""

import re
from pathlib import Path

import gevent
import requests

from nova0.host.operations import prepare
from tests.contract.lab import Tenant
from tests.operations import checker
from tests.operations.cases import CASES, OPTIONS
from tests.operations.client import Client
from tests.operations.explorer import fitting
from tests.simulation.system.kernel import KERNEL

SERVERS, VOLUMES, MEAN_PAUSE_S = 3, 2, 2.0
ON_VOLUMES = ("attach-volume", "attach-volume", "detach-volume", "swap-volume")
# A forgotten operation leaves a copy for three days, or files until its server is deleted (docs/how-to/restore.md).
# A rebuilt server has its earlier name again.
LEFTOVER_FILES = r": ((shared )?(disks|folders)|records|disks of \S+): too many .*, missing \[\]"
AFTER_A_ROLLBACK = re.compile(f": copies: |the data of |{LEFTOVER_FILES}")


def _mark_disks():
    """Write a server's ID and name to each new root disk, so that the checker can follow the data."""
    create = prepare.prepare

    def marked(guests, instance, *more):
        created = create(guests, instance, *more)
        if not instance.root_volume:
            guests.disk(instance.uuid, instance.disk).write_text(f"{instance.uuid} {instance.name}")
        return created

    prepare.prepare = marked


class Servers(Client):
    pause_s, marks_disks = 0.5, True

    @staticmethod
    def options(rng):
        """Return the cloud's options. Some clouds offload a shelved server at once, and some have shared storage."""
        options = OPTIONS | {"shelved_offload_time": rng.choice((-1, 0))}
        if rng.random() < 0.3:
            (options.setdefault("shared_storage_path", KERNEL.root / "shared")).mkdir()
        return {f"NOVA0_{name.upper()}": str(value) for name, value in options.items()}

    def __init__(self, cloud, rng):
        super().__init__()
        self.shared = Path(path) if (path := cloud.options.get("NOVA0_SHARED_STORAGE_PATH")) else None
        self.cloud, self.rng, self.url, self.session = cloud, rng, cloud.url, requests.Session()
        self.tenant: Tenant = cloud.admin
        self.session.trust_env, self.session.auth = False, self._authorize
        self.image, self.network = self.tenant.need("images"), self.tenant.need("networks")
        self.tenant.need("subnets")
        _mark_disks()
        for _ in range(VOLUMES):
            self.new_volume()
        cloud.on_rollback.append(lambda _: self.history.clear())

    controller_dir = property(lambda self: self.cloud.controller.state)
    sql = property(lambda self: self.cloud.sql)
    host_dirs = property(lambda self: {one.name: one.state for one in self.cloud.hosts})

    def _authorize(self, request):
        request.headers["X-Auth-Token"] = self.tenant.token
        return request

    def taps(self, host):
        return set(self.cloud.agents[host].guests.networks.driver.inventory()["taps"])

    def exports(self):
        pools = [self.cloud.agents[one.name].volumes.drivers["fake"] for one in self.cloud.hosts]
        return [(id, export.host) for pool in pools for id, one in pool.volumes.items() for export in one.exports]

    def connectors(self, host):
        return set(self.cloud.agents[host].connectors.connected())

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
        self.cloud.request_begins.set()
        asked = CASES[name].ask(self, uuid)
        KERNEL.note(f"{name} {asked.server}: {asked.status}")
        KERNEL.counts["acknowledged requests" if asked.status in (200, 202, 204) else "failed requests"] += 1

    def complaints(self):
        found = checker.complaints(self)
        return [one for one in found if not (self.cloud.rollbacks and AFTER_A_ROLLBACK.search(one))]
