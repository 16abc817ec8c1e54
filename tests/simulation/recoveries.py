"""The failures that need an operator, who then follows the manual."""

import time

import gevent

from tests.contract.declared import example
from tests.contract.lab import refusal
from tests.simulation.system.kernel import KERNEL
from tests.waiting import wait_until

TIMEOUT_S = 900


def restore(cloud, rng):
    """Return the controller to a backup that is some seconds old."""
    place, moment = str(cloud.folder / "backups"), time.monotonic()
    cloud.controller.run("backup", "--all", place, code=None)  # It reports the disks that were busy.
    gevent.sleep(rng.uniform(1, 15))
    with cloud.rolling_back(moment):
        for lost in cloud.controller.json("restore", place, "--yes")["missing_data"]:
            assert lost["kind"] == "volume backup", lost  # A backup of the cloud omits these, and says so.
            refusal(example("backups").delete, cloud.admin, lost["id"])
        _accept(cloud)
    cloud.add_standby(cloud.standby)


def promote(cloud, rng, replace=False):
    """Lose the controller and promote the standby. The old controller returns as a host, or is replaced."""
    cloud.wait_for_copy()
    gevent.sleep(rng.uniform(0, 3))
    old, new = cloud.controller, cloud.standby
    cloud.power_off(old)
    lost = f"{old.name}/controller", "down"
    wait_until(lambda: lost in [(one["node"], one["status"]) for one in new.ask("members", "host")], "", TIMEOUT_S, 1)
    with cloud.rolling_back(cloud.copied_until()):
        new.run("standby", "promote", "--yes")
        cloud.controller = new
        if old in cloud.hosts or not (replace or rng.random() < 0.5):
            cloud.power_on(old)
        else:
            new.run("evict", old.name, "--yes")
            cloud.wipe(old)
            old.join(new.run("token").stdout)
        _accept(cloud)
    cloud.add_standby(old)


def _accept(cloud):
    """Reconcile the database with the hosts, delete again what no host has, and discard the older copies."""

    def accepted():
        differences[:] = cloud.controller.json("store", "accept", "--adopt", code=None)["differences"]
        KERNEL.note(f"differences: {differences}")
        for one in sorted(differences, key=lambda one: one["kind"]):
            if one["state"] == "missing" and one["kind"] in ("server", "volume"):
                refusal(example(f"{one['kind']}s").delete, cloud.admin, one["id"])
            for copy in one["copies"] if one["state"] == "conflict" else ():  # It refuses the copy that is in use.
                cloud.controller.run("store", "accept", "--discard", copy, "--yes", code=None)
        return not cloud.operations() and not any(one["state"] in ("busy", "missing") for one in differences)

    differences = []
    wait_until(accepted, lambda: (differences, cloud.operations()), TIMEOUT_S, 10)


ALL = (restore, promote)
