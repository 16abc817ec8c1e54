"""Real processes with simulated guests: rotated disks, shares, single files, and the defaults of the commands."""

import random
import shutil
import subprocess
import sys
import time
from contextlib import closing, suppress
from pathlib import Path

import pytest

from nova0.cli.failure import Failure
from nova0.objects.backup import RESTORED_DISKS
from nova0.repository.repository import Repository
from tests import destinations
from tests.faults.lab import boot, tracebacks, upload
from tests.faults.test_cloud_backups import ONLY_THE_NEWEST, add, finished, issues, shown, start, treat_backups_as_old
from tests.faults.test_cloud_backups import lab as lab
from tests.faults.test_standby import wait_for_copy, wait_for_loss
from tests.machine import FakeMachine
from tests.waiting import wait_until

pytestmark = pytest.mark.once


@pytest.mark.root
def test_a_lost_site_returns_from_one_of_two_rotated_disks_with_its_share_key_and_configuration(tmp_path):
    def swap(name):
        mount.rename(tmp_path / ("first" if name == "second" else "second"))
        (tmp_path / name).rename(mount)

    mount, share, config = tmp_path / "usb", tmp_path / "srv/data", tmp_path / "nova0.conf"
    share.mkdir(parents=True)
    (tmp_path / "second").mkdir()
    config.write_text(text := f"[DEFAULT]\nshareable_directories = {share.parent}\n")
    old, new = (
        FakeMachine(tmp_path / "lab1"),
        FakeMachine(tmp_path / "new/lab1", NOVA0_SHAREABLE_DIRECTORIES=str(share.parent)),
    )
    try:
        old.run("--config-file", config, "up", "--daemon", "--port", old.port)
        old.run("share", "create", "data", share)
        old.run("launch", "tiny", "app", "--share", "data", "--no-wait")
        wait_until(lambda: old.json("show", "app")["status"] == "ACTIVE")
        plan = add(old, mount, "--encrypt", "--test-every", "0")
        (tmp_path / "key").write_text(plan["recovery_key"])
        assert "server app writes to share data" in old.run("backup-plan", "run").stdout
        old.run("share", "set", "data", "--backup")
        (share / "notes").write_text("on the first disk")
        assert "1 share" in (said := old.run("backup-plan", "run").stdout) and "not in the backup" not in said

        swap("second")
        assert "--add-disk" in old.run("backup-plan", "run", code=1).stdout
        assert "Recovery key" not in old.run("backup-plan", "set", plan["id"], "--add-disk").stdout
        assert "already belongs" in old.run("backup-plan", "set", plan["id"], "--add-disk", code=1).stderr
        (share / "notes").write_text("on the second disk")
        old.run("backup-plan", "run")
        points = old.json("show", "app")["restore_points"]
        assert issues(old.cloud()) == [] and len(points) == 3
        assert all(one["last_backup_at"] for one in old.json("backup-plan", "show")["disks"])
        restore = "backup-plan", "restore", "app", points[-1]["id"], "--yes"
        assert "swap them" in old.run(*restore, code=1).stderr
        listed = old.cloud().get("nova0", "/restore-points", server_id=points[-1]["server_id"])["restore_points"]
        assert listed[-1]["stored_in"] == f"{mount}, disk {plan['repository_id']}"
        absent = old.run("restore", "--server", "app", "--as", "copy", "--backup", points[-1]["name"], code=1)
        assert f"try disk {plan['repository_id']}" in absent.stderr
        assert "swap them" in old.run("backup", "files", "app", "--backup", points[-1]["name"], code=1).stderr
        assert "has no disk zzz" in old.run("backup-plan", "set", plan["id"], "--forget-disk", "zzz", code=1).stderr
        assert "never overwrites" in old.run("restore", "--share", "data", code=1).stderr
        assert "nova0 stop app" in old.run("restore", "--share", "data", "--replace", "--yes", code=1).stderr
        swap("first")
        old.run(*restore)
        old.run("backup-plan", "run", "--test")
        swap("second")
        assert not tracebacks([old])

        old.kill()
        shutil.rmtree(share)
        config.unlink()
        said = new.run("restore", mount, "--yes", "--key-file", tmp_path / "key").stdout
        assert "SSH key" in said and (new.state / "restored-config/nova0.conf").read_text() == text
        new.run("node", "rekey")
        new.run("up", "--daemon", "--port", new.port)
        assert len({(one.home / ".ssh/nova0_ed25519").read_text() for one in (old, new)}) == 1
        assert "from which the database was restored" in new.run("backup-plan", "show").stdout
        new.run("store", "accept")
        done = new.run("restore", mount, "--disks")
        assert (share / "notes").read_text() == "on the second disk" and "lost copy" not in done.stderr
        assert new.json("show", "app")["status"] == "ACTIVE"
        first = new.json("backup-plan", "show")["disks"][0]["id"]
        assert len(new.json("backup-plan", "set", plan["id"], "--forget-disk", first)["disks"]) == 1
        assert len(new.json("show", "app")["restore_points"]) == 1
        new.run("backup-plan", "run")
        swap("first")
        new.run("backup-plan", "set", plan["id"], "--add-disk")
        assert len(new.json("show", "app")["restore_points"]) == 4
        swap("second")
        assert (
            Repository(mount, plan["recovery_key"]).manifest(new.json("backup", "list")["backups"][-1]["name"]).ssh_keys
        )
        assert not tracebacks([new])
    finally:
        old.kill()
        new.kill()


@pytest.mark.root
def test_members_fetch_files_of_their_own_project_only(tmp_path):
    (share := tmp_path / "srv/data/photos").mkdir(parents=True)
    (share / "one <b>.jpg").write_bytes(b"picture")
    lab = FakeMachine(tmp_path / "lab1", NOVA0_SHAREABLE_DIRECTORIES=str(tmp_path / "srv"))
    try:
        lab.run("up", "--daemon", "--port", lab.port)
        own = lab.json("share", "create", "data", share.parent, "--backup")
        foreign = lab.json("share", "create", "private", share, "--backup", "--project", "admin")
        add(lab, tmp_path / "nas", "--encrypt", "--test-every", "0")
        lab.run("backup-plan", "run")
        assert "one <b>.jpg" in lab.run("backup", "files", "--share", "data", "/photos").stdout
        for number, source in enumerate(((), ("--from", tmp_path / "nas"))):
            fetch, target = ("backup", "fetch", "--share", "data", *source), tmp_path / f"out{number}"
            assert lab.run(*fetch, "photos/one <b>.jpg", "-").stdout == "picture"
            lab.run(*fetch, "/photos", target)
            assert (target / "one <b>.jpg").read_bytes() == b"picture"
            assert "already exists" in lab.run(*fetch, "photos/one <b>.jpg", target, code=1).stderr
            assert "has no file /nothing" in lab.run(*fetch, "/nothing", tmp_path / "none", code=1).stderr

        admin, demo = lab.cloud(), lab.cloud("nova0")
        [point] = admin.get("nova0", "/restore-points", share_id=foreign["id"])["restore_points"]
        assert demo.get("nova0", "/restore-points", share_id=foreign["id"])["restore_points"] == []
        for route in ("files", "content"):
            with pytest.raises(Failure, match="could not be found"):
                demo.get("nova0", f"/restore-points/{point['id']}/{route}")
        assert len(admin.get("nova0", f"/restore-points/{point['id']}/files")["files"]) == 1

        lab.run("backup-plan", "run")
        (tmp_path / "nas").rename(tmp_path / "unmounted")
        [point, _] = demo.get("nova0", "/restore-points", share_id=own["id"])["restore_points"]
        for cloud, words in ((demo, "An administrator can see why"), (admin, "disk mounted")):
            with pytest.raises(Failure, match=words):
                cloud.get("nova0", f"/restore-points/{point['id']}/files")
        assert not tracebacks([lab])
    finally:
        lab.kill()


@pytest.mark.root
@pytest.mark.full
def test_a_promoted_standby_keeps_the_marked_shares_the_protected_backups_and_their_files(tmp_path):
    (share := tmp_path / "srv/data").mkdir(parents=True)
    (share / "notes").write_text("before")
    first, second = (
        FakeMachine(tmp_path / one, NOVA0_SHAREABLE_DIRECTORIES=str(share.parent)) for one in ("lab1", "lab2")
    )
    try:
        first.run("up", "--daemon", "--port", first.port)
        second.join(first.run("token").stdout)
        created = first.json("share", "create", "data", share, "--backup", "--host", "lab2")
        add(first, tmp_path / "nas", "--encrypt", "--test-every", "0")
        first.run("backup-plan", "run")
        first.run("backup", "protect", tmp_path / "nas", first.json("backup", "list")["backups"][0]["name"])
        first.run("standby", "add", "lab2")
        wait_for_copy(first, second)
        first.kill()
        wait_for_loss(second)
        second.run("standby", "promote", "--yes")
        (share / "notes").write_text("after")
        fetch = "backup", "fetch", "--share", "data", "notes", "-"
        assert second.run(*fetch).stdout == "before"
        second.run("backup-plan", "run")
        assert second.run(*fetch).stdout == "after"
        points = second.cloud().get("nova0", "/restore-points", share_id=created["id"])["restore_points"]
        assert [one["protected"] for one in points] == [False, True]
    finally:
        first.kill()
        second.kill()


@pytest.mark.root
@pytest.mark.full
def test_a_destination_inside_a_share_is_reported_in_either_order(tmp_path):
    (share := tmp_path / "srv/nas").mkdir(parents=True)
    lab = FakeMachine(tmp_path / "lab1", NOVA0_SHAREABLE_DIRECTORIES=str(share.parent))
    try:
        lab.run("up", "--daemon", "--port", lab.port)
        sealed = add(lab, share / "sealed", "--encrypt", "--test-every", "0")
        assert "overlaps" not in lab.run("share", "create", "fixed", share, "--read-only").stderr
        assert "can delete the backups" in lab.run("share", "create", "nas", share, "--backup").stderr
        assert "sealed/repository.json" in lab.run("backup-plan", "run").stdout and issues(lab.cloud()) == []
        lab.run("backup-plan", "rm", sealed["id"])
        assert "can read every key" in add(lab, share / "plain", "--test-every", "0")["warnings"][0]
        assert ["can read the unencrypted backups" in one for one in issues(lab.cloud())] == [True, True]
    finally:
        lab.kill()


@pytest.mark.full
def test_a_restore_point_counts_the_volumes_that_were_saved_with_it(lab, tmp_path):
    lab.run("volume", "create", "data", "1")
    lab.run("launch", "tiny", "app", "--volume", "data", "--no-wait")
    wait_until(lambda: lab.json("show", "app")["status"] == "ACTIVE")
    add(lab, tmp_path / "nas", "--test-every", "0")
    lab.run("backup-plan", "run")
    [point] = lab.json("backup-plan", "restore", "app", "--list")
    assert [one["volume_id"] for one in point["volumes"]] == [one["id"] for one in lab.json("volume", "list")]


def test_the_verbs_default_to_the_plan_and_every_list_has_the_same_restore_points(lab, tmp_path):
    def points():
        lists = lab.json("show", "web")["restore_points"], lab.json("backup-plan", "restore", "web", "--list")
        assert lists[0] == lists[1]
        return {one["name"]: one["protected"] for one in lists[0]}

    boot(lab.cloud("nova0"), "web")
    assert "nothing is listed" in lab.run("backup", "ls").stderr and (lab.folder / "ls").is_file()
    assert "no plan backs up" in lab.run("restore", "--server", "web", code=2).stderr
    assert (
        "new directory on this machine" in lab.run("backup-plan", "add", "--all", "--to", "nas:backups", code=2).stderr
    )
    add(lab, tmp_path / "nas", "--test-every", "0", *ONLY_THE_NEWEST)
    treat_backups_as_old(lab)
    first = lab.json("backup-plan", "run")["backup"]
    assert first in lab.run("backup", "list").stdout and "no damage" in lab.run("backup", "verify").stdout
    assert "not tested" in lab.run("backup", "test").stdout and lab.json("backup", "--list")["backups"]
    assert "PATH" in lab.run("backup", "prune", code=2).stderr and "nothing is listed" in lab.run("backup", "ls").stderr
    assert not any((lab.folder / word).exists() for word in ("list", "verify", "test", "prune"))

    lab.run("backup", "protect", first)
    second = lab.json("backup", "--all", str(tmp_path / "nas"))["name"]
    assert points() == {first: True, second: False}
    third = lab.json("backup-plan", "run")["backup"]
    assert "is protected" in lab.run("backup", "rm", tmp_path / "nas", first, "--yes", code=1).stderr
    lab.run("backup", "unprotect", first)
    lab.run("backup", "rm", tmp_path / "nas", first, "--yes")
    assert points() == {third: False} and "1 restore point" in lab.run("show", "web").stdout
    lab.run("restore", "--server", "web", "--replace", "--yes")


def test_the_worker_and_the_modules_keep_their_former_names():
    code = "import nova0.cli.backups.worker as a, nova0.cli.backups.repository as b; print(a.Job.__name__, b.__name__)"
    assert subprocess.check_output([sys.executable, "-Wignore", "-c", code]) == b"Job nova0.repository.repository\n"
    done = subprocess.run([sys.executable, "-m", "nova0.cli.backups.worker"], input=b"{}\n", capture_output=True)
    assert b"missing required field `kind`" in done.stderr


@pytest.mark.root
@pytest.mark.full
@pytest.mark.parametrize("kind", ["exfat", "rclone", "no-chmod"])
def test_a_plan_saves_tests_prunes_and_restores_on_the_mounts_that_people_have(lab, tmp_path, kind):
    with destinations.mounted(kind, tmp_path) as place:
        plan = add(lab, place / "nova0", "--test-every", "0", *ONLY_THE_NEWEST)
        assert any("ignores file modes" in one for one in plan["warnings"]) == (kind != "no-chmod")
        journey(lab, plan)
        assert ("ignores file modes" in lab.run("backup", place / "controller.tar").stderr) == (kind != "no-chmod")


@pytest.mark.root
@pytest.mark.parametrize(
    "kind",
    [
        pytest.param("ceph", marks=pytest.mark.full),
        *(pytest.param(one, marks=pytest.mark.long) for one in ("minio", "garage")),
    ],
)
def test_a_plan_in_a_bucket_states_its_downloads_and_stays_within_them(lab, tmp_path, kind):
    with destinations.s3_server(kind, tmp_path) as server, closing(destinations.Proxy(server.url)) as proxy:
        keys = {"AWS_ACCESS_KEY_ID": server.access_key, "AWS_SECRET_ACCESS_KEY": server.secret_key}
        words = "backup-plan", "add", "--all", "--to", f"{proxy.url}/backups/lab", "--test-every", "7", *ONLY_THE_NEWEST
        assert "download at most 1 times the repository's size in 30 days" in lab.run(*words, **keys).stdout
        upload(admin := lab.cloud(), "large", random.randbytes(60 << 20))
        journey(lab, plan := lab.json("backup-plan", "show"))
        size, proxy.downloaded = shown(admin, plan)["monthly_download"]["bytes"], 0
        for _ in range(7):
            lab.run("backup-plan", "run", "--test", "--within-budget")
        lab.run("backup-plan", "run")
        assert size / 2 < proxy.downloaded <= size
        lab.run("backup", "verify")
        assert proxy.downloaded > 1.5 * size and issues(admin) == []


def journey(lab, plan):
    admin = lab.cloud()
    boot(admin, "web")
    treat_backups_as_old(lab)
    for kind in ("backup", "backup", "test"):
        assert finished(admin, start(admin, plan, kind))["errors"] == []
    assert len(lab.json("backup", "list")["backups"]) == 1
    lab.run("restore", "--server", "web", "--replace", "--yes")


@pytest.mark.parametrize("kills", [3, pytest.param(20, marks=[pytest.mark.long, pytest.mark.timeout(1800)])])
def test_a_killed_restore_leaves_the_old_data_or_the_restored_data(lab, tmp_path, kills):
    def bytes_read(process):
        return int(Path(f"/proc/{process.pid}/io").read_text().split()[1])

    def is_serving(since):
        with suppress(FileNotFoundError):  # A killed restore leaves its socket, and the next one replaces it.
            return any(
                one.is_socket() and one.stat().st_ctime > since for one in (lab.state / RESTORED_DISKS).iterdir()
            )

    def kill_after(count):
        started, command = time.time(), [lab.python, "-m", "nova0.cli.main", *restore]
        with subprocess.Popen(command, env=lab.environment, stderr=subprocess.DEVNULL) as process:
            wait_until(lambda: is_serving(started), interval_s=0.005)
            limit = bytes_read(process) + count
            wait_until(lambda: process.poll() is not None or bytes_read(process) >= limit, interval_s=0.002)
            process.kill()

    def disks():
        return list(lab.state.glob(f"instances/{server}/**/*disk*"))

    def is_settled():
        shown = lab.cloud().get("compute", f"/servers/{server}")["server"]
        return (shown["OS-EXT-STS:task_state"], shown["status"], len(disks())) == (None, "ACTIVE", 1)

    size, server = 64 << 20, boot(lab.cloud("nova0"), "web")
    (lab.state / "instances" / server / "disk.qcow2").write_bytes(saved := random.Random(kills).randbytes(size))
    lab.run("backup", "--all", tmp_path / "backups")
    restore, kept = ("restore", tmp_path / "backups", "--server", server, "--replace", "--yes"), 0
    for number in range(kills):
        disks()[0].write_bytes(old := f"written before restore {number}".encode())
        kill_after(size * number // (kills - 1))
        if number % 2:  # A power failure also ends the controller and the host.
            lab.kill()
            lab.run("up", "--daemon")
        wait_until(is_settled, disks, timeout_s=120)
        assert disks()[0].read_bytes() in (old, saved)
        kept += disks()[0].read_bytes() == old
    lab.run(*restore)
    assert kept and disks()[0].read_bytes() == saved
    wait_until(
        lambda: [one for one in lab.state.rglob("*") if one.is_file() and one.stat().st_size > size / 8] == disks()
    )
