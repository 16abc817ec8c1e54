"""Stores and verifies the part of a fixture that release 0.3.0 could not have."""

import json
import shutil
import sqlite3
import tempfile
from contextlib import closing
from pathlib import Path

from nova0.cli.output import Progress
from nova0.controller.compute import metrics
from nova0.controller.compute.usage_history import archive, samples
from nova0.controller.identity.credentials import Vault
from nova0.processes.backups import plan_test
from nova0.repository import maintenance
from nova0.repository.repository import Repository
from tests import alert_receivers
from tests.upgrade.cloud import lost
from tests.waiting import wait_until

API = "/nova0/v1"
REPOSITORIES = {"plain": "--no-encrypt", "encrypted": "--encrypt"}
USAGE = {"used", "allocated", "free", "running", "last_runs"}  # These change when a server starts or a plan runs.
OCI = {"container_format": "docker", "img_oci_config": json.dumps({"Cmd": ["serve"]})}


def store(cloud):
    """Create one resource of each kind, and return what `verify` must find."""
    cloud.down()
    # ImagePropertiesFilter would keep a container off the simulated hosts.
    cloud.up(NOVA0_SERVER_METRICS_INTERVAL="1", NOVA0_SCHEDULER__ENABLED_FILTERS="ComputeFilter")
    admin, demo = cloud.user("admin"), cloud.user("demo")
    app, box, installer = _application(cloud, demo), _container(cloud, admin, demo), _server_with_cd(cloud, demo)
    plan = _server_plan(demo, app)
    admin("PUT", f"{API}/allocation-ratios/lab2", {"cpu": 9})
    admin("PUT", f"{API}/quotas/{{project}}", {"limits": {"snapshots": 23}})
    lan = {"first": "203.0.113.200", "last": "203.0.113.249", "cidr": "203.0.113.0/24", "members_choose": True}
    admin("POST", f"{API}/lan", {"lan": lan})
    admin("PATCH", "/identity/v3/NOVA0-SSO/providers/old", {"provider": {"max_session_age": 7200}})
    zone = demo("POST", "/dns/v2/zones", {"name": "Capital.example.", "email": "a@capital.example"})["id"]
    alert_url = _alert_destination(cloud, admin)
    wait_until(lambda: demo("GET", f"/dns/v2/zones/{zone}")["status"] == "ACTIVE")
    plans = _cloud_plans(cloud, app)
    paths = (f"servers/{app}/application/secrets", f"servers/{app}/plan-backups", f"restore-points?server_id={app}")
    asked = [
        *(("demo", f"{API}/{path}") for path in (*paths, f"backup-plans/{plan}", "lan")),
        *(("admin", f"{API}/{path}") for path in ("shares", "allocation-ratios", "quotas/" + demo.ids["project"])),
        *(("admin", f"{API}/backup-jobs/{one['job']}") for one in plans.values()),
        ("admin", "/identity/v3/NOVA0-SSO/providers/old"),
        ("demo", f"/v2.1/servers/{installer}/os-volume_attachments"),
        ("demo", f"/v2.1/servers/{box}/metadata"),
        ("demo", f"/dns/v2/zones/{zone}"),
    ]
    stored = {
        "app": app,
        "box": box,
        "installer": installer,
        "server_plan": plan,
        "plans": plans,
        "alert_url": alert_url,
    }
    return stored | {"history": _history(cloud, admin, app), "api": _without_usage(cloud.told(asked))}


def verify(cloud, stored):
    """Verify the resources, use them, and delete the servers."""
    admin, demo, app = cloud.user("admin"), cloud.user("demo"), stored["app"]
    assert lost(stored["api"], cloud.told(map(str.split, stored["api"]))) == []
    [shown] = admin("GET", f"{API}/alert-destinations")["alert_destinations"]
    [(sealed,)] = _rows(cloud, "SELECT sealed_url FROM alert_destination")
    assert (shown["name"], shown["status"]) == ("hook", "muted")
    assert Vault(cloud.home / "lab1").opened(sealed) == stored["alert_url"]
    assert _rows(cloud, "SELECT server_id FROM volume_attachment WHERE is_cdrom") == [(stored["installer"],)]
    assert _rows(cloud, "SELECT server_id, path FROM volume_attachment WHERE path <> ''") == [(stored["box"], "/data")]
    _verify_history(cloud, stored["history"])
    demo("POST", f"/v2.1/servers/{stored['box']}/action", {"reboot": {"type": "HARD"}})
    cloud.rested(demo, stored["box"], "ACTIVE")

    _run(demo, stored["server_plan"])  # The plan has missed its time, and would start during the restores.
    [backup] = stored["api"][f"demo {API}/servers/{app}/plan-backups"]["backups"]
    assert len(backup["volumes"]) == 1
    demo("POST", f"{API}/servers/{app}/plan-backups/{backup['id']}/restore", {})
    cloud.rested(demo, app, "ACTIVE")
    for name, plan in stored["plans"].items():
        _verify_cloud_plan(cloud, admin, app, cloud.home / "repositories" / name, plan)
    assert lost(stored["api"][f"admin {API}/shares"], admin("GET", f"{API}/shares")) == []
    for server in (app, stored["box"], stored["installer"]):
        demo("DELETE", f"/v2.1/servers/{server}")
        cloud.gone(demo, server)


def _alert_destination(cloud, admin):
    """Add a webhook and return its URL. It stays muted, because another program may have its port later."""
    with tempfile.TemporaryDirectory() as directory, alert_receivers.webhook(Path(directory, "hook")) as webhook:
        admin("POST", f"{API}/alert-destinations", {"alert_destination": {"name": "hook", "url": webhook.url}})
        _rows(cloud, "UPDATE alert_destination SET muted_until = 4e9")
    return webhook.url


def _image(demo, name, data, **properties):
    wanted = {"name": name, "disk_format": "raw", "container_format": "bare"} | properties
    id = demo("POST", "/image/v2/images", wanted)["id"]
    demo("PUT", f"/image/v2/images/{id}/file", data=data, headers={"Content-Type": "application/octet-stream"})
    return id


def _launch(cloud, image, name, *options):
    return json.loads(cloud.nova0("lab1", "launch", image, name, "--json", *options))["id"]


def _application(cloud, demo):
    """Create an OCI container with a volume, changed settings and an update. Return its ID."""
    first, second = (_image(demo, name, name.encode() * 128, **OCI) for name in ("app1", "app2"))
    server = _launch(cloud, first, "app")
    for line in ("volume create appdata 1", "volume attach appdata app", "set app --env DB_PASSWORD=s3cret"):
        cloud.nova0("lab1", *line.split())
    cloud.nova0("lab1", "set", "app", "--restart", "unless-stopped")
    cloud.nova0("lab1", "update", "app", second, "--watch", "1")
    return server


def _container(cloud, admin, demo):
    """Create a system container with nesting, a device and a mounted volume. Return its ID."""
    image = _image(demo, "system", bytes(512), hw_vm_mode="exe")
    for share in ({"name": "nesting", "source": "nesting"}, {"name": "tun", "source": "/dev/net/tun", "host": "lab2"}):
        admin("POST", f"{API}/shares", {"share": share | {"project_id": demo.ids["project"]}})
    cloud.nova0("lab1", "volume", "create", "boxdata", "1")
    return _launch(cloud, image, "box", "--nesting", "--share", "tun", "--volume", "boxdata:/data")


def _server_with_cd(cloud, demo):
    image = _image(demo, "cd", bytes(32_768) + b"\x01CD001\x01" + bytes(2041), disk_format="iso")
    volume = {"destination_type": "volume", "volume_size": 1}
    mappings = [
        volume | {"source_type": "blank", "boot_index": 0},
        volume | {"source_type": "image", "uuid": image, "boot_index": 1, "device_type": "cdrom"},
    ]
    return cloud.boot(demo, "installer", imageRef="", block_device_mapping_v2=mappings)


def _server_plan(demo, server):
    """Run a plan that has a time of day, and that saves the server's volume with its root disk."""
    wanted = {"server_id": server, "period": "weekly", "rotation": 3, "time": "03:30", "time_zone": "Europe/Berlin"}
    id = demo("POST", f"{API}/backup-plans", {"backup_plan": wanted})["backup_plan"]["id"]
    _run(demo, id)
    return id


def _run(demo, plan):
    def shown():
        return demo("GET", f"{API}/backup-plans/{plan}")["backup_plan"]

    demo("POST", f"{API}/backup-plans/{plan}/run")
    wait_until(lambda: not shown()["running"], timeout_s=120)
    assert [one["error"] for one in shown()["last_runs"]] == [None]


def _back_up(cloud, *words):
    """Run a command that must save everything but the fixture's volume in the state `error`, and return its result."""
    result = json.loads(cloud.run("lab1", *words, "--json").stdout)
    assert not result.get("failed") and not result.get("errors")
    assert sum("its creation has failed" in note for note in result["notes"]) == 1
    return result


def _cloud_plans(cloud, server):
    """Run a plan for each format of a repository. The plain repository also has a backup from before its plan.

    A plan seals its destination, so the repositories are written elsewhere and then moved like a disk.
    """
    plans = {}
    with tempfile.TemporaryDirectory(prefix="nova0-fixture-disk-") as disk:
        _back_up(cloud, "backup", "--all", f"{disk}/plain")
        for name, option in REPOSITORIES.items():
            words = "--to", f"{disk}/{name}", option, "--keep", "2", "--at", "04:15", "--test-every", "0", "--json"
            plan = json.loads(cloud.nova0("lab1", "backup-plan", "add", "--all", *words))
            job = _back_up(cloud, "backup-plan", "run", plan["id"])
            backups = json.loads(cloud.nova0("lab1", "backup", "list", f"{disk}/{name}", "--json"))["backups"]
            assert all(server in str(one["servers"]) for one in backups)
            plans[name] = {"id": plan["id"], "key": plan["recovery_key"], "job": job["id"], "backups": backups}
        shutil.copytree(disk, cloud.home / "repositories")
    return plans


def _verify_cloud_plan(cloud, admin, server, place, stored):
    """Point the plan at its moved repository, which the plan's own key must open. Then verify, restore and back up."""

    def shown():
        return admin("GET", f"{API}/cloud-backup-plans/{stored['id']}")["cloud_backup_plan"]

    def listed(*words, **more):
        return json.loads(cloud.nova0("lab1", "backup", "list", str(place), "--json", *words, **more))["backups"]

    assert (shown()["time"], shown()["keep_last"], shown()["encrypted"]) == ("04:15", 2, bool(stored["key"]))
    backups = [{"shares": [], "protected": False} | one for one in stored["backups"]]  # Release 0.4.0 had neither.
    assert (listed("--key-file", "-", stdin=stored["key"]) if stored["key"] else listed()) == backups
    wait_until(lambda: not shown()["jobs"], "the missed run has ended", timeout_s=120)
    cloud.nova0("lab1", "backup-plan", "set", stored["id"], "--to", str(place))
    repository = Repository(place, stored["key"] or "")
    assert maintenance.verify(repository, Progress(quiet=True)) == []
    plan_test._open_database(repository, repository.manifest(stored["backups"][0]["name"]), cloud.home / "lab1")
    words = "--server", server, "--replace", "--yes", "--backup", stored["backups"][-1]["name"]
    assert "restored from backup" in cloud.nova0("lab1", "restore", str(place), *words)
    only_newest = "--keep", "1", "--keep-daily", "0", "--keep-weekly", "0", "--keep-monthly", "0"
    cloud.nova0("lab1", "backup-plan", "set", stored["id"], *only_newest)
    _back_up(cloud, "backup-plan", "run", stored["id"])
    *before_the_plan, _ = backups
    assert listed()[: len(before_the_plan)] == before_the_plan


def _history(cloud, admin, server):
    """Restart the cloud, which writes the usage history. Return the averages of a host, a server and a volume."""

    def has_samples():
        return all(len(admin("GET", f"{API}/{path}/metrics?range=hour")["metrics"]["samples"]) > 2 for path in paths)

    [volume] = admin("GET", f"/v2.1/servers/{server}/os-volume_attachments")["volumeAttachments"]
    paths = ("hosts/lab2", f"servers/{server}", f"volumes/{volume['volumeId']}")
    wait_until(has_samples, timeout_s=120, interval_s=0.5)
    cloud.down()
    cloud.up(NOVA0_SERVER_METRICS_INTERVAL="0")
    found = {path: admin("GET", f"{API}/{path}/metrics?range=year")["metrics"] for path in paths}
    assert all(one["samples"] for one in found.values())
    return {path: {"until": one["until"], "samples": one["samples"]} for path, one in found.items()}


def _verify_history(cloud, stored):
    """Read the files as of the fixture's date, because the API shows only the last year."""
    for path, one in stored.items():
        rows = archive.read(cloud.home / "lab1" / metrics.DIRECTORY / path, archive.RANGES["year"], one["until"])
        assert lost(one["samples"], [samples.view(row) for row in rows]) == []


def _without_usage(answer):
    if isinstance(answer, dict):
        return {name: _without_usage(value) for name, value in answer.items() if name not in USAGE}
    return [_without_usage(one) for one in answer] if isinstance(answer, list) else answer


def _rows(cloud, query):
    with closing(sqlite3.connect(cloud.home / "lab1/store.sqlite", timeout=30, isolation_level=None)) as store:
        return store.execute(query).fetchall()
