"""Real processes with simulated guests run the plans for the whole cloud."""

import fcntl
import json
import random
import re
import shlex
import shutil
import sqlite3
import subprocess
import time
from contextlib import closing
from functools import partial

import pytest

from nova0.cli.cloud import aws
from nova0.cli.failure import Failure
from nova0.cli.machine import processes
from nova0.cli.output import Progress
from nova0.controller.backups.runner import WORKER
from nova0.repository import maintenance
from nova0.repository.repository import Repository
from tests import alert_receivers, ceph
from tests.faults.lab import boot, download, tracebacks, upload
from tests.faults.test_controllers import Lab, leader_among
from tests.faults.test_standby import wait_for_copy, wait_for_loss
from tests.machine import FakeMachine
from tests.waiting import wait_until

pytestmark = pytest.mark.once
SOONER = alert_receivers.SOONER | {
    "nova0.controller.backups.runner": "POLL_INTERVAL_S = 0.5",
    "nova0.controller.compute.backup_health": "CATCH_UP_S = 0",
    "nova0.repository.s3_storage": "MAX_ATTEMPTS = 1",
}

ONLY_THE_NEWEST = ("--keep-daily", "0", "--keep-weekly", "0", "--keep-monthly", "0")


@pytest.fixture
def lab(tmp_path):
    ageing = f"import os; KEEP_ALL_HOURS *= not os.path.exists('{tmp_path}/aged')"
    overrides = alert_receivers.overriding(tmp_path, SOONER | {"nova0.repository.retention": ageing})
    made = FakeMachine(tmp_path / "lab1", **overrides)
    try:
        made.run("up", "--daemon", "--port", made.port)
        yield made
        assert not tracebacks([made])
    finally:
        made.kill()


def treat_backups_as_old(machine):
    """Make the plans of `lab` prune as they do when every backup is older than 48 hours."""
    (machine.folder.parent / "aged").touch()


def add(machine, destination, *options, **variables):
    done = machine.run("backup-plan", "add", "--all", "--to", str(destination), "--json", *options, **variables)
    return json.loads(done.stdout)


def start(cloud, plan, kind="backup"):
    return cloud.post("nova0", f"/cloud-backup-plans/{plan['id']}/run", {"backup_job": {"kind": kind}})["backup_job"]


def finished(cloud, job):
    def read():
        return cloud.get("nova0", f"/backup-jobs/{job['id']}")["backup_job"]

    return wait_until(lambda: (found := read())["finished_at"] and found, read, timeout_s=120, interval_s=0.2)


def shown(cloud, plan):
    return cloud.get("nova0", f"/cloud-backup-plans/{plan['id']}")["cloud_backup_plan"]


def issues(cloud):
    return [one["what"] for one in cloud.get("nova0", "/health-issues")["health_issues"]]


def sql(machine, statement, *values):
    with closing(sqlite3.connect(machine.state / "store.sqlite", timeout=30)) as store, store:
        return store.execute(statement, values).fetchall()


def test_one_command_protects_a_cloud_and_its_key_restores_it_on_an_empty_machine(lab, tmp_path):
    admin, demo, disk = lab.cloud(), lab.cloud("nova0"), tmp_path / "usb"
    server, image = boot(demo, "web"), upload(admin, "notes", b"the only copy")
    assert "no plan protects web" in lab.run("backup-plan", "list").stderr
    done = lab.run("backup-plan", "add", "--all", "--to", str(disk), "--encrypt", "--test-every", "0")
    assert "these backups are useless" in done.stdout and "same disk" in done.stderr
    (tmp_path / "key").write_text(done.stdout)
    key = re.search(r"Recovery key: (\S+)", done.stdout)[1]
    assert "the controller, 1 server, 0 volumes" in lab.run("backup-plan", "run").stdout
    listed = lab.run("backup-plan", "list")
    assert str(disk) in listed.stdout and not listed.stderr
    [plan] = admin.get("nova0", "/cloud-backup-plans")["cloud_backup_plans"]
    assert key not in json.dumps(plan) + lab.log() + str(sql(lab, "SELECT * FROM cloud_backup_plan"))
    assert not any(b"the only copy" in file.read_bytes() for file in disk.rglob("*") if file.is_file())

    [point] = demo.get("nova0", "/restore-points", server_id=server)["restore_points"]
    assert (point["destination"], point["test"]) == (None, {"result": "not tested", "detail": None, "time": None})
    restore = f"/restore-points/{point['id']}/restore", {"restore": {"mode": "replace"}}
    for refused in (lambda: demo.post("nova0", *restore), lambda: start(demo, plan), lambda: shown(demo, plan)):
        with pytest.raises(Failure, match="needs the role admin"):
            refused()
    assert (
        "controller"
        in lab.run("call", "replica@lab1", "list_backup_files", f"root={disk}", "folder=backups", code=1).stderr
    )
    demo.delete("compute", f"/servers/{server}")
    wait_until(lambda: admin.get("nova0", "/restore-points")["restore_points"])
    assert finished(admin, admin.post("nova0", *restore)["backup_job"])["errors"] == []
    assert demo.get("compute", f"/servers/{server}")["server"]["status"] == "ACTIVE"

    disk.rename(tmp_path / "genuine")
    Repository.create(disk, (lab.state / "mesh/root.pub").read_bytes().hex())
    assert "someone may have replaced" in lab.run("restore", str(disk), "--yes", code=1).stderr
    assert "someone may have replaced" in lab.run("backup", "verify", str(disk), code=1).stderr
    assert lab.json("backup", "list", str(disk))["backups"] == []
    shutil.rmtree(disk)
    (tmp_path / "genuine").rename(disk)

    lab.kill()
    shutil.rmtree(lab.state)
    assert "give its recovery key" in lab.run("restore", str(disk), "--yes", code=1).stderr
    lab.run("restore", str(disk), "--yes", "--key-file", str(tmp_path / "key"))
    lab.run("node", "rekey")
    lab.run("up", "--daemon", "--port", lab.port)
    assert "the plan is paused, because the database was restored" in issues(admin)
    with pytest.raises(Failure, match="store accept"):
        start(admin, plan)
    assert "no longer paused" in lab.run("store", "accept").stdout
    lab.run("restore", str(disk), "--disks")
    assert lab.guests() == [server] and download(admin, image) == b"the only copy"
    assert finished(admin, start(admin, plan))["errors"] == [] and issues(admin) == []


def test_a_run_by_hand_keeps_the_recent_backups_and_the_last_scheduled_one(lab, tmp_path):
    def run_on_schedule():
        before = shown(admin, plan)["last_backup"]
        sql(lab, "UPDATE cloud_backup_plan SET counted_from = counted_from - 86400")
        wait_until(lambda: shown(admin, plan)["last_backup"] != before, timeout_s=120)
        return shown(admin, plan)["last_backup"]["backup"]

    def run_by_hand():
        return finished(admin, start(admin, plan))["backup"]

    admin, disk = lab.cloud(), tmp_path / "nas"
    server, plan = boot(admin, "wiki"), add(lab, disk, "--test-every", "0")
    repository, nightly, noon = Repository(disk), run_on_schedule(), run_by_hand()
    lab.run("rm", server, OS_CLOUD="nova0-admin")
    assert "pruned 0 backups" in lab.run("backup-plan", "run").stdout and repository.names()[1:] == [noon, nightly]
    assert f"restored from backup {noon}" in lab.run("restore", str(disk), "--server", "wiki").stdout

    lab.run("backup-plan", "set", plan["id"], *ONLY_THE_NEWEST)
    treat_backups_as_old(lab)
    assert [run_by_hand(), nightly] == repository.names()
    assert [run_on_schedule()] == repository.names()


def test_a_plan_prunes_the_backups_from_before_it_only_with_consent(lab, tmp_path):
    def run():
        return finished(admin, start(admin, plan))["backup"]

    admin, disk, other = lab.cloud(), tmp_path / "nas", tmp_path / "usb"
    treat_backups_as_old(lab)
    old = lab.json("backup", "--all", str(disk))["name"]
    done = lab.run("backup-plan", "add", "--all", "--to", str(disk), "--test-every", "0")
    assert "already had 1 backup" in done.stdout and "--prune-existing" in done.stdout
    [plan] = admin.get("nova0", "/cloud-backup-plans")["cloud_backup_plans"]
    run()
    lab.run("backup-plan", "set", plan["id"], "--to", str(disk), *ONLY_THE_NEWEST)
    assert [run(), old] == Repository(disk).names()

    shutil.copytree(disk, other)  # This becomes another repository, whose backups are newer than the plan.
    marker = json.loads((other / "repository.json").read_text())
    (other / "repository.json").write_text(json.dumps(marker | {"id": "0" * 8}))
    assert "already had 2 backups" in lab.run("backup-plan", "set", plan["id"], "--to", str(other)).stdout
    assert [run(), *Repository(disk).names()] == Repository(other).names()
    assert lab.json("backup-plan", "set", plan["id"], "--prune-existing")["existing_backups"] == []
    assert [run()] == Repository(other).names()
    assert add(lab, disk, "--prune-existing")["existing_backups"] == []
    assert "whole cloud" in lab.run("backup-plan", "add", "--tag", "a", "--prune-existing", code=2).stderr


def test_a_shelved_server_is_not_unprotected_because_its_image_is_saved(lab, tmp_path):
    def status():
        return admin.get("compute", f"/servers/{server}")["server"]["status"]

    def unprotected():
        return [one["name"] for one in admin.get("nova0", "/unprotected-servers")["servers"]]

    admin = lab.cloud()
    server = boot(admin, "web")
    admin.post("compute", f"/servers/{server}/action", {"shelve": None})
    wait_until(lambda: status() == "SHELVED_OFFLOADED")
    assert unprotected() == ["web"]
    assert finished(admin, start(admin, add(lab, tmp_path / "nas", "--test-every", "0")))["errors"] == []
    assert unprotected() == []


def test_a_plain_repository_is_opened_while_postgresql_is_unreachable(tmp_path):
    Repository.create(tmp_path / "nas", "00")
    machine = FakeMachine(tmp_path / "lab1", NOVA0_STORE=f"postgresql://nova0@/nova0?host={tmp_path}")
    assert "has no backup" in machine.run("backup", "verify", str(tmp_path / "nas"), code=1).stderr


def test_a_missed_run_starts_by_itself_and_each_failure_is_an_alert(lab, tmp_path):
    def miss_a_run():
        sql(lab, "UPDATE cloud_backup_plan SET counted_from = counted_from - 3 * 86400")

    def unprotected():
        return [one["name"] for one in admin.get("nova0", "/unprotected-servers")["servers"]]

    admin, disk = lab.cloud(), tmp_path / "nas"
    boot(admin, "web")
    plan = add(lab, disk, *ONLY_THE_NEWEST)
    treat_backups_as_old(lab)
    with alert_receivers.webhook(tmp_path / "webhook") as webhook:
        lab.run("alert", "add", webhook.url)
        assert unprotected() == []
        disk.rename(tmp_path / "unmounted")
        disk.mkdir()
        miss_a_run()
        assert "has no repository" in webhook.wait_for(1)["began"][0]["what"] and not list(disk.iterdir())
        assert unprotected() == ["web"]
        (tmp_path / "unmounted").rename(disk)
        sql(lab, "UPDATE backup_job SET finished_steady = finished_steady - 3600")
        assert webhook.wait_for(2)["status"] == "resolved" and unprotected() == []
        test = wait_until(lambda: shown(admin, plan)["last_test"], timeout_s=60)
        assert test["status"] == "done" and "0 passed, 0 failed, 1 not tested" in test["summary"]

        repository = Repository(disk)
        [first] = repository.names()
        [id] = repository.manifest(first).controller.blocks.values()
        stored = bytearray((block := disk / "blocks" / id[:2] / id).read_bytes())
        stored[len(stored) // 2] ^= 1
        block.write_bytes(stored)
        assert "the database cannot be opened" in lab.run("backup-plan", "run", "--test", code=1).stdout
        assert "the last test failed" in lab.run("backup-plan", "list").stdout
        assert "blocks are missing or damaged" in webhook.wait_for(3)["began"][0]["what"]
        miss_a_run()
        assert webhook.wait_for(4, 120)["status"] == "resolved" and first not in repository.names()


def test_a_plan_prunes_nothing_while_the_clock_is_in_doubt(lab, tmp_path):
    admin, plan = lab.cloud(), add(lab, tmp_path / "nas", "--test-every", "0")
    repository = Repository(tmp_path / "nas")
    treat_backups_as_old(lab)
    finished(admin, start(admin, plan))
    sql(lab, "INSERT OR REPLACE INTO fact (name, value) VALUES ('ageing_clock', ?)", str(time.time() - 400 * 86400))
    assert "clock may be wrong" in finished(admin, start(admin, plan))["notes"][-1] and len(repository.names()) == 2


def test_a_job_that_hangs_gives_way_is_overdue_and_fails_after_four_attempts(lab, tmp_path):
    def status(job):
        return admin.get("nova0", f"/backup-jobs/{job['id']}")["backup_job"]["status"]

    admin = lab.cloud()
    server, plan = boot(admin, "web"), add(lab, tmp_path / "nas", "--test-every", "0")
    assert finished(admin, start(admin, plan))["errors"] == []
    [point] = admin.get("nova0", "/restore-points", server_id=server)["restore_points"]
    with (lab.state / "run/backup-job.lock").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # Backups and tests now wait for ever.
        test = start(admin, plan, "test")
        wait_until(lambda: status(test) == "running")
        restore = admin.post("nova0", f"/restore-points/{point['id']}/restore", {"restore": {"mode": "replace"}})
        assert finished(admin, restore["backup_job"])["errors"] == []
        backup = start(admin, plan)
        wait_until(lambda: (status(backup), status(test)) == ("running", "queued"))
        assert issues(admin) == []
        sql(lab, "UPDATE backup_job SET started_at = started_at - 2 * 86400")
        wait_until(lambda: issues(admin) == ["the backup of the cloud is overdue"], lambda: issues(admin))
        for interruptions in range(4):
            running = "SELECT 1 FROM backup_job WHERE uuid = ? AND state = 'running' AND interruptions = ?"
            wait_until(partial(sql, lab, running, backup["id"], interruptions), timeout_s=60)
            lab.kill()
            lab.run("up", "--daemon")
        assert finished(admin, backup)["errors"] == ["the controller stopped during 4 attempts"]
    assert finished(admin, test)["errors"] == []


def test_a_job_ends_quietly_if_the_controller_stops_before_it_has_sent_the_order():
    done = subprocess.run(WORKER, input=b'{"kind"', capture_output=True)
    assert (done.returncode, done.stderr) == (1, b"")


def test_a_bucket_of_the_same_cloud_is_refused(lab):
    keys = aws.environment(lab.cloud())
    done = lab.run("backup-plan", "add", "--all", "--to", f"{keys['AWS_ENDPOINT_URL_S3']}/backups", code=1, **keys)
    assert "own buckets cannot hold its backups" in done.stderr


@pytest.mark.root
def test_a_full_directory_on_another_host_damages_no_earlier_backup(lab, tmp_path):
    admin, second = lab.cloud(), FakeMachine(tmp_path / "lab2")
    (disk := tmp_path / "disk").mkdir()
    # Only the processes of lab2 see the small file system.
    mount = f'mount -t tmpfs -o size=48m tmpfs {disk} && exec "$@"'
    second.inside = ("unshare", "--mount", "sh", "-c", mount, "sh")
    try:
        second.join(lab.run("token").stdout)
        boot(admin, "web", availability_zone="nova:lab2")
        plan = add(lab, f"lab2:{disk}", "--encrypt", "--test-every", "0")
        assert "lab2 also has servers" in plan["warnings"][0]
        job = start(admin, plan)
        assert start(admin, plan)["id"] == job["id"] and finished(admin, job)["errors"] == []
        large = upload(admin, "large", random.randbytes(50 << 20))
        assert "No space left" in lab.run("backup-plan", "run", code=1).stdout and "No space left" in issues(admin)[0]
        assert "verified 1 backup: no damage" in lab.run("backup", "verify", f"lab2:{disk}").stdout
        admin.delete("image", f"/images/{large}")
        assert finished(admin, start(admin, plan))["errors"] == [] and not list(disk.iterdir())
        second.kill()
        assert f"lab2:{disk}" in finished(admin, start(admin, plan))["errors"][0]
    finally:
        second.kill()


@pytest.mark.root
@pytest.mark.full
def test_a_bucket_is_encrypted_by_default_and_its_credentials_can_be_replaced(lab):
    admin, cluster = lab.cloud(), ceph.Cluster()
    try:
        gateway = ceph.Gateway(cluster)
        place = f"{gateway.url}/backups/lab"
        keys = {"AWS_ACCESS_KEY_ID": gateway.access_key, "AWS_SECRET_ACCESS_KEY": gateway.secret_key}
        words = "backup-plan", "add", "--all", "--to", place
        assert "needs AWS_ACCESS_KEY_ID" in lab.run(*words, code=1).stderr
        assert "secret key is wrong" in lab.run(*words, code=1, **keys | {"AWS_SECRET_ACCESS_KEY": "x"}).stderr
        plan = add(lab, "s3://backups/lab", "--test-every", "0", AWS_ENDPOINT_URL=gateway.url, **keys)
        assert plan["destination"] == place and plan["recovery_key"] and "controller's machine" in plan["warnings"][0]
        boot(admin, "web")
        treat_backups_as_old(lab)
        for kind in ("backup", "backup", "test"):
            assert finished(admin, start(admin, plan, kind))["errors"] == []
        assert len(lab.json("backup", "list", place)["backups"]) == 1
        [block, *_] = gateway.client().list_objects_v2(Bucket="backups", Prefix="lab/blocks/")["Contents"]
        gateway.client().put_object(Bucket="backups", Key=block["Key"], Body=b"changed")
        assert "missing or damaged" in finished(admin, start(admin, plan, "test"))["errors"][0]
        assert gateway.client().get_object(Bucket="backups", Key=block["Key"] + ".damaged")["Body"].read() == b"changed"
        assert "other objects" in lab.run(*words[:-1], f"{gateway.url}/backups", code=1, **keys).stderr

        new = {"AWS_ACCESS_KEY_ID": "second", "AWS_SECRET_ACCESS_KEY": "second-secret"}
        cluster.run(
            "radosgw-admin", "key", "create", "--uid=nova0", "--access-key=second", "--secret-key=second-secret"
        )
        assert not json.loads(lab.run("backup-plan", "set", plan["id"], "--to", place, "--json", **new).stdout)[
            "recovery_key"
        ]
        gateway.kill()
        assert "unreachable" in finished(admin, start(admin, plan))["errors"][0]
        assert "second-secret" not in lab.log()
    finally:
        cluster.remove()


@pytest.mark.parametrize("kills", [3, pytest.param(20, marks=[pytest.mark.long, pytest.mark.timeout(1800)])])
def test_every_listed_backup_restores_after_kills_of_the_controller(lab, tmp_path, kills):
    def worker():
        found = subprocess.run(["pgrep", "-P", str(controller), "-f", "backups.worker"], capture_output=True, text=True)
        return found.stdout.split()

    def files():
        return {file.name for file in repository.path.glob("b*/**/*")}

    def await_changes(job, before, count):
        ended = "SELECT 1 FROM backup_job WHERE uuid = ? AND finished_at IS NOT NULL"
        wait_until(lambda: len(files() ^ before) >= count or sql(lab, ended, job["id"]), timeout_s=120, interval_s=0.01)

    admin, rng = lab.cloud(), random.Random(kills)
    server = boot(admin, "web")
    plan = add(lab, tmp_path / "backups", "--encrypt", "--test-every", "0", "--keep", "2")
    treat_backups_as_old(lab)
    repository, image = Repository(tmp_path / "backups", plan["recovery_key"]), None
    assert finished(admin, start(admin, plan))["errors"] == []
    for _ in range(kills):
        if image:
            admin.delete("image", f"/images/{image}")
        image, controller = upload(admin, "data", rng.randbytes(16 << 20)), processes.holder(lab.state, "controller")
        before = files()
        job = start(admin, plan)
        await_changes(job, before, rng.randrange(1, 12))  # A run adds about six files, and then deletes about six.
        for pid in worker() if rng.random() < 0.7 else ():  # A power failure also ends the worker at once.
            subprocess.run(["kill", "-KILL", pid], check=False)
        lab.kill()
        lab.run("up", "--daemon")
        finished(admin, job)
        assert maintenance.verify(repository, Progress(quiet=True)) == []
    assert finished(admin, start(admin, plan))["errors"] == []
    for name in repository.names():
        lab.run("restore", str(repository.path), "--server", server, "--replace", "--yes", "--backup", name)
    assert len(repository.names()) == 2


@pytest.mark.full
def test_a_restore_on_the_same_machine_and_a_promotion_keep_the_current_plan(lab, tmp_path):
    second = FakeMachine(tmp_path / "lab2")
    try:
        plan = add(lab, tmp_path / "old", "--encrypt", "--test-every", "0")
        lab.run("backup", str(tmp_path / "tar"))
        assert lab.json("backup-plan", "set", plan["id"][:8], "--to", str(tmp_path / "new"), "--at", "4:30")[
            "encrypted"
        ]
        assert f"no longer go to {tmp_path / 'old'}" in lab.run("restore", str(tmp_path / "tar"), "--yes").stdout
        lab.run("store", "accept")
        second.join(lab.run("token").stdout)
        lab.run("standby", "add", "lab2")
        wait_for_copy(lab, second)
        lab.kill()
        wait_for_loss(second)
        second.run("standby", "promote", "--yes")
        second.run("backup-plan", "run")
        assert (
            second.json("backup-plan", "show")["time"] == "04:30"
            and len(list(tmp_path.glob("*/backups/*.sealed"))) == 1
        )
        assert "are kept" in second.run("backup-plan", "rm", plan["id"]).stdout
    finally:
        second.kill()


@pytest.mark.full
def test_a_new_leader_runs_the_plan_on_postgresql(tmp_path):
    lab = Lab(tmp_path)
    try:
        (first := lab.first).run("up", "--daemon", "--no-host", "--port", first.port)
        second = lab.add_controller("lab2")
        assert leader_among([first, second]) is first
        plan = add(first, tmp_path / "backups", "--encrypt")
        assert finished(first.cloud(), start(first.cloud(), plan))["errors"] == []
        first.kill()
        assert leader_among([second]) is second
        admin = second.cloud()
        for kind in ("backup", "test"):
            assert finished(admin, start(admin, plan, kind))["errors"] == []
    finally:
        for one in lab.machines:
            one.kill()


def test_rm_prints_the_command_that_brings_the_server_back(lab, tmp_path):
    id = boot(lab.cloud("nova0"), "web")
    plan = add(lab, tmp_path / "my backups")
    add(lab, tmp_path / "other")  # With two plans, a restore has no default destination.
    lab.run("backup-plan", "run", plan["id"])
    sudo, nova0, *words = shlex.split(lab.run("rm", "web").stderr.splitlines()[-1])
    assert (sudo, nova0) == ("sudo", "nova0")
    lab.run(*words)
    assert json.loads(lab.run("show", "web", "--json").stdout)["id"] == id
