"""A home lab with TLS runs for ten years. Its owner only uses it, and the idle time between the visits is skipped."""

import os
import random
import time
from collections import Counter
from datetime import UTC, datetime
from itertools import cycle, product

import boto3
import gevent
from botocore.config import Config

from nova0.objects.server_properties import BOOT_TEST
from nova0.repository.repository import Repository
from tests.simulation import faults
from tests.simulation.cloud import Cloud
from tests.simulation.system.kernel import KERNEL
from tests.simulation.system.setup import RECORDER
from tests.waiting import wait_until

DAY_S, YEAR_S = faults.DAY_S, 365.25 * faults.DAY_S
GAPS_DAYS = (1, 1, 7, 30, 60)
YEARS, TIMEOUT_S = 10, 900
KEPT = {"%Y-%m-%d": 7, "%G-%V": 4, "%Y-%m": 6}  # These are a plan's defaults.
SERVER_COPIES = 3
# docs/reference/ports-and-files.md states the bounds of these.
MAY_GROW = (
    *("table past_instance", "table volume_usage", "table instance_action", "lab1/state/log", "lab2/state/log"),
    "lab1/state/history in",  # Its files have a fixed size, and the first may be written late. Their number counts.
    "nas/blocks in",  # Each backup contains the tables above. The number of blocks counts.
)


class HomeLab(Cloud):
    def __init__(self, seed):
        super().__init__(NOVA0_DELETE_EXPIRED_AFTER="0")
        self.machines.remove(self.standby)
        self.rng, self.repository, self.made = random.Random(seed), self.folder / "nas", {}
        errors = list(product(self.machines, faults.CLOCK_ERRORS_S))
        self._clock_errors = cycle(self.rng.sample(errors, len(errors)))

    def start(self):
        run = self.controller.run
        run("up", "--daemon", "--public", "127.0.0.1", "--port", self.port)
        self.host.join(run("token").stdout)
        run("alert", "add", self.webhook.url)
        run("volume", "create", "data", "1")
        home = self.controller.json("launch", "tiny", "home", "--volume", "data")["id"]
        optional = {"metadata": {BOOT_TEST: "optional"}}  # A simulated guest cannot pass a boot test.
        self.controller.cloud("nova0").post("compute", f"/servers/{home}/metadata", optional)
        run("backup-plan", "add", "home", "--keep", str(SERVER_COPIES))
        run("backup-plan", "add", "--all", "--to", str(self.repository))
        keys = self.controller.json("aws", "env")
        self.s3 = boto3.client(
            "s3",
            endpoint_url=f"https://127.0.0.1:{self.port}",
            region_name="us-east-1",
            aws_access_key_id=keys["AWS_ACCESS_KEY_ID"],
            aws_secret_access_key=keys["AWS_SECRET_ACCESS_KEY"],
            verify=keys["AWS_CA_BUNDLE"],
            config=Config(retries={"total_max_attempts": 2}),
        )
        self.s3.create_bucket(Bucket="camera")
        rule = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 7}}
        self.s3.put_bucket_lifecycle_configuration(Bucket="camera", LifecycleConfiguration={"Rules": [rule]})

    def leave_alone(self, days):
        self.skip(days * DAY_S)
        unfinished = "SELECT kind, stage FROM backup_job WHERE finished_at IS NULL"
        wait_until(lambda: not self.operations() and not self.sql(unfinished), "the night's work", TIMEOUT_S, 2)
        self.made |= {name: None for name in Repository(self.repository).names()}
        assert not RECORDER.tracebacks, RECORDER.tracebacks[0]

    def use(self, number):
        self.controller.run("launch", "tiny", f"trial{number}", "--expires", "8h")
        self.s3.put_object(Bucket="camera", Key=f"picture{number}", Body=os.urandom(100))

    def mishap(self):
        """Cut the power. A machine then runs with a wrong clock for a day, as it does without a battery."""
        KERNEL.counts["fault: power_cut"] += 1
        (machine, error_s), rng = next(self._clock_errors), self.rng
        for one in self.machines:
            self.power_off(one)
        gevent.sleep(60)
        with faults.clock_error(machine, error_s):
            for one in rng.sample(self.machines, 2):
                self.power_on(one)
                gevent.sleep(rng.uniform(0, 60))
            self.leave_alone(1)

    def sizes(self):
        """Return the rows of each table, and the files and KiB of each directory."""
        tables = self.sql("SELECT name FROM sqlite_master WHERE type = 'table'")
        found = Counter({f"table {name}": self.sql(f'SELECT count(*) FROM "{name}"')[0][0] for (name,) in tables})
        for top in (self.repository, *(one.state for one in self.machines)):
            for path in (one for one in top.rglob("*") if one.is_file()):
                name = str((top / path.relative_to(top).parts[0]).relative_to(self.folder))
                found.update({name: 1, f"{name} in units of 16 KiB": path.stat().st_size / 16_384})
        return found

    def verify(self):
        servers = {
            one["name"]: one["status"]
            for one in self.controller.cloud("nova0").get("compute", "/servers/detail")["servers"]
        }
        assert servers == {"home": "ACTIVE"}, servers
        assert "Contents" not in (listed := self.s3.list_objects_v2(Bucket="camera")), listed
        assert not self.webhook.open, self.webhook.open
        copies = self.sql("SELECT name FROM image WHERE deleted_at IS NULL AND name != 'tiny'")
        assert len(copies) == SERVER_COPIES, copies
        self.controller.run("backup", "verify", str(self.repository))
        self.leave_alone(0)  # The nightly backup may have begun meanwhile.
        times = {name: datetime.strptime(name[7:], "%Y%m%dT%H%M%SZ").replace(tzinfo=UTC) for name in self.made}
        wanted = {name for name, moment in times.items() if moment.timestamp() > time.time()}  # A wrong clock made it.
        newest_first = sorted(times.keys() - wanted, key=times.get, reverse=True)
        assert time.time() - times[newest_first[0]].timestamp() < DAY_S
        wanted |= {name for name in newest_first if (times[newest_first[0]] - times[name]).days < 2}
        for pattern, count in KEPT.items():
            periods = {}
            for name in newest_first:
                periods.setdefault(times[name].strftime(pattern), name)
            wanted.update(list(periods.values())[:count])
        assert (kept := set(Repository(self.repository).names())) == wanted, sorted(kept ^ wanted)


def main(seed):
    lab, sizes = HomeLab(seed), []
    lab.start()
    for half in (1, 2):
        while KERNEL.skipped_s < (YEARS / 2 * half - 1) * YEAR_S + 200 * DAY_S:
            lab.use(KERNEL.counts["visits"])
            KERNEL.counts["visits"] += 1
            lab.leave_alone(lab.rng.choice(GAPS_DAYS))
            if lab.rng.random() < 0.2:
                lab.mishap()
        for days in (*[30] * 5, *[1] * 15):  # Everything that the visits have left expires meanwhile.
            lab.leave_alone(days)
        wait_until(lambda: not lab.webhook.open, lambda: lab.webhook.open, 2 * TIMEOUT_S, 10)
        lab.verify()
        sizes.append(lab.sizes())
    KERNEL.note(f"sizes at the end: {dict(+sizes[1])}")
    before, after = sizes
    grown = {name: (before[name], size) for name, size in after.items() if size > 1.3 * before[name] + 5}
    assert not (unbounded := {name: one for name, one in grown.items() if not name.startswith(MAY_GROW)}), unbounded
