"""The failures and the maintenance that need an operator, who then follows the manual."""

import re
import time
from contextlib import nullcontext

import gevent

from tests.contract.declared import example
from tests.contract.lab import refusal
from tests.simulation import faults
from tests.simulation.system.kernel import KERNEL
from tests.waiting import wait_until

TIMEOUT_S = 900
SAVED_WITHIN_S = 30  # A full database records its alerts this much later.
_HAS_FAILED = """
    SELECT 1 FROM volume WHERE id = ? AND status LIKE 'error%'
    UNION ALL SELECT 1 FROM volume_snapshot WHERE id = ? AND status LIKE 'error%'
"""
INTERRUPTED = 0.3  # The power fails during this share of the restores and promotions.


def restore(cloud, rng):
    """Return the controller to a backup that is some seconds old."""
    place, moment = _back_up(cloud, rng)
    with cloud.rolling_back(moment):
        _wait_for_restores(cloud)
        was_interrupted = _interrupt(cloud, cloud.controller, rng, "restore", place, "--yes")
        missing = cloud.controller.json("restore", place, "--yes")["missing_data"]
        if was_interrupted:
            cloud.power_on(cloud.controller)
        assert all(one["kind"] == "volume backup" for one in missing), missing  # A cloud's backup omits these.
        for _ in missing:  # An incremental backup must go before its parent.
            for lost in missing:
                _as_operator(cloud, example("backups").delete, lost["id"])
        accept(cloud)
    cloud.add_standby(cloud.standby)


def promote(cloud, rng, replace=False):
    """Lose the controller and promote the standby. The old controller returns as a host, or is replaced."""
    cloud.wait_for_copy()
    old, new = cloud.controller, cloud.standby
    with faults.slow_link(cloud, new, rng) if rng.random() < 0.5 else nullcontext():  # The copy then lags.
        for _ in range(rng.randint(1, 4)):
            cloud.wait_for_work(rng)
        cloud.power_off(old)
    cloud.wait_for_loss()
    for id, alert in list(cloud.webhook.open.items()):  # The copy lacks the controller's last alerts.
        saved_at = alert["arrived_at"] + SAVED_WITHIN_S * ("disk is full" in alert["message"])
        if saved_at > cloud.copied_until() and alert["check"] != "controller":
            del cloud.webhook.open[id]
    with cloud.rolling_back(cloud.copied_until()):
        if _interrupt(cloud, new, rng, "standby", "promote", "--yes"):
            cloud.power_on(new)
        if not cloud.process(new, "controller"):
            new.run("standby", "promote", "--yes")
        cloud.controller = new
        if old in cloud.hosts or not (replace or rng.random() < 0.5):
            cloud.power_on(old)
        else:
            new.run("evict", old.name, "--yes")
            cloud.wipe(old)
            old.join(new.run("token").stdout)
        accept(cloud)
    cloud.add_standby(old)


def evacuate(cloud, rng):
    """Fence a dead host, and rebuild its servers elsewhere. It then returns with its old guests."""
    host = _lose_host(cloud)
    volumes = cloud.sql("SELECT id FROM volume WHERE host = ?", host.name)
    for (id,) in cloud.sql("SELECT uuid FROM instance WHERE host = ? AND deleted_at IS NULL", host.name):
        if id != cloud.pet:
            refused = refusal(cloud.admin.call, "POST", f"/v2.1/servers/{id}/action", {"evacuate": {}})
            KERNEL.note(f"evacuates {id}: {refused}")
    patience = rng.choice((0, 1, 1))  # An evacuation that is still running when the fence ends must turn back.
    gevent.sleep(patience * rng.uniform(0, 10))
    cloud.power_on(host)
    gevent.sleep(patience * rng.uniform(0, 5))
    cloud.controller.run("fence", "--undo", host.name)
    elsewhere = cloud.sql("SELECT id FROM volume WHERE host IS NOT ?", host.name)
    if cloud.sql("SELECT 1 FROM kept_copy") or set(volumes) & set(elsewhere):  # A restore keeps the old copies.
        cloud.users_wait = True
        accept(cloud)
        cloud.users_wait = False


def replace_host(cloud, rng):
    """Lose the disk of a host, join a new machine, and restore the lost servers and volumes from a backup."""
    place, moment = _back_up(cloud, rng)
    with cloud.rolling_back(moment):
        cloud.machines.remove(old := _lose_host(cloud))
        cloud.controller.run("evict", old.name, "--yes")
        cloud.given_up |= {id for (id,) in cloud.sql("SELECT id FROM vpn WHERE host = ?", old.name)}
        new = cloud.add_host()
        wait_until(lambda: not cloud.operations(), cloud.operations, TIMEOUT_S, 2)
        _wait_for_restores(cloud)
        done = cloud.controller.run("restore", place, "--disks", code=None)
        KERNEL.note(done.stdout + done.stderr)
        for name in dict.fromkeys(re.findall(r"server (\S+) is still connected", done.stderr)):
            for (id,) in cloud.sql("SELECT uuid FROM instance WHERE name = ? AND deleted_at IS NULL", name):
                _stop_and_start(cloud, id)
        accept(cloud, gives_up=True)
    if old is cloud.standby:
        cloud.webhook.open.pop(f"controller-{cloud.controller.name}", None)  # Only the standby could have ended it.
        cloud.controller.run("standby", "rm")
        cloud.add_standby(new)


def rotate_keys(cloud, rng):
    """Replace the controller's signer and the key of one machine, and restart one machine. A fault may overlap."""
    words = ("mesh", "rotate", "--root-key", str(cloud.root_key))
    fault = rng.choice((faults.crash, faults.partition, faults.slow_link, faults.bad_network, faults.full_disk))
    with fault(cloud, rng.choice(cloud.machines), rng) if rng.random() < 0.5 else nullcontext():
        done = cloud.controller.run(*words, code=None)
        KERNEL.note(done.stdout + done.stderr)
    if done.returncode or ("stays valid" in done.stdout and rng.random() < 0.5):
        _repeat(cloud.controller, *words)
    _repeat(rng.choice(cloud.machines), "node", "rekey")
    with faults.power_cut(cloud, rng.choice(cloud.machines), rng):
        gevent.sleep(1)


def _repeat(machine, *words):
    def succeeds():
        KERNEL.note((done := machine.run(*words, code=None)).stdout + done.stderr)
        return not done.returncode and "stays valid" not in done.stdout

    wait_until(succeeds, f"{machine.name}: nova0 {' '.join(words)}", TIMEOUT_S, 5)


def _stop_and_start(cloud, id):
    """Restart a server, or delete it if its state allows no stop."""
    if refusal(cloud.admin.call, "POST", f"/v2.1/servers/{id}/action", {"os-stop": None}):
        refusal(_delete, cloud.admin, "server", id)
    wait_until(lambda: not cloud.operations(), cloud.operations, TIMEOUT_S, 1)
    refusal(cloud.admin.call, "POST", f"/v2.1/servers/{id}/action", {"os-start": None})


def _back_up(cloud, rng):
    """Write a backup, which reports the disks that were busy. Return its place and its time some seconds later."""
    place, moment = str(cloud.folder / "backups"), time.monotonic()
    cloud.controller.run("backup", "--all", place, code=None)
    gevent.sleep(rng.uniform(1, 15))
    return place, moment


def _wait_for_restores(cloud):
    """Wait for the users' restores and the plan's tests, beside which `nova0 restore` refuses to run."""

    def is_idle():
        return not any(cloud.process(cloud.controller, name) for name in ("cli", "worker"))

    wait_until(is_idle, "the other restores have ended", TIMEOUT_S, 1)


def _lose_host(cloud):
    host = KERNEL.rng.choice([one for one in cloud.hosts if one is not cloud.controller])
    cloud.wait_for_work(KERNEL.rng)
    cloud.power_off(host)
    wait_until(lambda: not cloud.controller.run("fence", host.name, code=None).returncode, "a fence", TIMEOUT_S, 5)
    return host


def _interrupt(cloud, machine, rng, *words):
    """Sometimes run a command, and cut the power during it or soon afterwards. Return whether this has happened."""
    if rng.random() >= INTERRUPTED:
        return False
    command = gevent.spawn(machine.run, *words, code=None)
    gevent.sleep(10 ** rng.uniform(-2.5, 0))
    KERNEL.note(f"FAULT the power fails on {machine.name}")
    KERNEL.counts["fault: interrupted recovery"] += 1
    cloud.power_off(machine)
    command.get()
    KERNEL.computer(machine.name).power_on()
    return True


def accept(cloud, gives_up=False):
    """Reconcile the database with the hosts, delete again what no host has, and discard older copies and files."""

    def accepted():
        differences[:] = cloud.controller.json("store", "accept", "--adopt", code=None)["differences"]
        KERNEL.note(f"differences: {differences}")
        for one in sorted(differences, key=lambda one: (one["kind"] == "snapshot", one["kind"])):
            if one["state"] == "missing":
                has_failed = cloud.sql(_HAS_FAILED, one["id"], one["id"])
                cloud.given_up |= {one["id"]} if gives_up or has_failed or one["id"] in cloud.never_ready else set()
                KERNEL.note(f"deletes {one['id']}: {_as_operator(cloud, _delete, one['kind'], one['id'])}")
            if owner := re.search(r"belongs to (\S+) in the database", one["error"]):
                cloud.has_address_conflict = True
                cloud.given_up.add(owner[1])  # The operator deletes it on purpose, even if it is a newer resource.
                _as_operator(cloud, _delete, "server", owner[1])
                for kind in ("load balancers", "VPNs", "ports"):
                    refusal(example(kind).delete, cloud.admin, owner[1])
            if one["detail"].endswith("the database uses none"):
                cloud.controller.run("store", "accept", "--choose", KERNEL.rng.choice(one["copies"]), code=None)
            is_unwanted = one["state"] == "conflict" or "owner is unknown" in one["error"]  # A migration has made it.
            for copy in one["copies"] if is_unwanted else ():  # It refuses the copy that is in use.
                KERNEL.note(cloud.controller.run("store", "accept", "--discard", copy, "--yes", code=None).stderr)
            conflicts.update([one["id"]] * (one["state"] == "conflict"))
        is_open = any(one["state"] in ("busy", "missing") or one["error"] for one in differences)
        return not is_open and not cloud.operations()

    differences, conflicts = [], set()
    wait_until(accepted, lambda: (differences, cloud.operations()), TIMEOUT_S, 10)
    if cloud.pet in conflicts and cloud.status_of(cloud.pet) == "SHUTOFF":  # The operator has kept a stopped copy.
        cloud.admin.call("POST", f"/v2.1/servers/{cloud.pet}/action", {"os-start": None})
    cloud.controller.run("store", "files", "--delete-unreferenced", "--yes", code=None)


def _as_operator(cloud, function, *arguments):
    """Return the refusal of a request, or None. A restore may have ended the operator's token."""
    if (refused := refusal(function, cloud.admin, *arguments)) and refused.status == 401:
        cloud.admin.sign_in()
        return refusal(function, cloud.admin, *arguments)
    return refused


def _delete(admin, kind, id):
    if kind == "server":
        admin.call("POST", f"/v2.1/servers/{id}/action", {"forceDelete": None})
        return
    path = f"/volume/v3/{kind}s/{id}"
    for attachment in admin.call("GET", path)[kind].get("attachments", ()):
        refusal(admin.call, "DELETE", f"/v2.1/servers/{attachment['server_id']}/os-volume_attachments/{id}")
    refused = refusal(admin.call, "DELETE", path + "?cascade=true&force=true" * (kind == "volume"))
    query = "SELECT server_id FROM volume_attachment WHERE volume_id = ? AND (boot_index = 0 OR status = 'reserved')"
    for (server,) in admin.lab.sql(query, id) if refused else ():  # Such a volume cannot be detached.
        _delete(admin, "server", server)


ALL = (restore, restore, promote, promote, promote, evacuate, replace_host, rotate_keys)
