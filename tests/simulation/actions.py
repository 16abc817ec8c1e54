"""What the owner of a lab asks for. Each action applies to the rows of a query, and gets one of them at random."""

import itertools
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from nova0.controller.ec2.kinds import VOLUME
from tests.operations.cases import CASES
from tests.operations.client import APPLICATION_SOURCE
from tests.simulation.faults import DAY_S

NOVA0, VOLUMES = "/nova0/v1", "/volume/v3"
MAX_SERVERS, MAX_VOLUMES, MAX_COPIES = 5, 7, 4
EXPIRY_S = 2 * DAY_S
_OWNED = "project_id IN (SELECT id FROM project) AND name IS NOT 'pet'"  # Boot tests and migrations have no project.
_LIVE = f"FROM instance AS i WHERE deleted_at IS NULL AND {_OWNED}"
_OWN_IMAGES = "FROM image WHERE deleted_at IS NULL AND name = 'copy'"
_FEW_SERVERS = f"(SELECT count(*) {_LIVE}) < {MAX_SERVERS}"
_FEW_VOLUMES = f"(SELECT count(*) FROM volume) < {MAX_VOLUMES}"
_FEW_IMAGES = f"(SELECT count(*) {_OWN_IMAGES}) < {MAX_COPIES}"
_HAS_VOLUME = "uuid IN (SELECT server_id FROM volume_attachment)"
_IS_APPLICATION = "spec LIKE '%img_oci_config%'"
_FREE = f"(SELECT id FROM volume WHERE status = 'available' AND {_OWNED} ORDER BY created_at DESC LIMIT 1)"
_ITS_DATA = "(SELECT volume_id FROM volume_attachment WHERE server_id = uuid AND boot_index IS NOT 0 ORDER BY id)"
_OWN = "name = 'copy'"
_numbers = itertools.count()


@dataclass(frozen=True)
class Action:
    name: str
    query: str
    run: Callable
    weight: float


ACTIONS = []


def action(query="SELECT 1", weight=1.0, name=""):
    def register(function):
        ACTIONS.append(Action(name or function.__name__, query, function, weight))
        return function

    return register


def servers(states, condition="TRUE", more=""):
    """Return a query for the idle servers in these states. The column `more` must have a value too."""
    listed = ", ".join(f"'{one}'" for one in states.split())
    condition += f" AND {more} IS NOT NULL" * bool(more)
    return f"SELECT uuid{more and ', '}{more} {_LIVE} AND task_state IS NULL AND vm_state IN ({listed}) AND {condition}"


def volumes(statuses, condition="TRUE", more=""):
    listed = ", ".join(f"'{one}'" for one in statuses.split())
    return f"SELECT id{more and ', '}{more} FROM volume WHERE {_OWNED} AND status IN ({listed}) AND {condition}"


RESTING = "active stopped paused"
for _name, (_query, _weight) in {
    "stop": (servers("active error"), 1),
    "start": (servers("stopped"), 3),
    "pause": (servers("active"), 1),
    "unpause": (servers("paused"), 3),
    "reboot": (servers("active"), 1),
    "hard-reboot": (servers(f"{RESTING} error suspended"), 1),
    "suspend": (servers("active"), 1),
    "resume": (servers("suspended"), 5),
    "rescue": (servers("active stopped"), 1),
    "unrescue": (servers("rescued"), 5),
    "restore": (servers("soft-delete"), 5),
    "attach": (servers(RESTING), 1),
    "detach": (servers(RESTING), 1),
    "eject": (servers(RESTING, "spec LIKE '%\"iso\"%'"), 2),
    "password": (servers("active"), 0.5),
    "crash-dump": (servers("active"), 0.5),
    "snapshot": (servers(RESTING, _FEW_IMAGES), 1),
    "backup": (servers(RESTING), 1),
    "shelve": (servers(RESTING), 1),
    "offload": (servers("shelved"), 5),
    "unshelve": (servers("shelved shelved_offloaded"), 4),
    "migrate": (servers("active stopped"), 1.5),
    "confirm": (servers("resized"), 4),
    "revert": (servers("resized"), 4),
    "live": (servers("active paused"), 2),
}.items():
    action(_query, _weight, _name)(CASES[_name].ask)
action(servers("error"), 5, "repair")(CASES["hard-reboot"].ask)


@action(f"SELECT 1 WHERE {_FEW_SERVERS}", 4)
def boot(lab, _):
    rng, body = lab.rng, {"tags": ["saved"] * (lab.rng.random() < 0.6), "metadata": {}}
    disk = {"destination_type": "volume", "volume_size": 1, "delete_on_termination": rng.random() < 0.7}
    root = disk | {"source_type": "image", "uuid": lab.image, "boot_index": 0}
    blank = disk | {"source_type": "blank", "boot_index": -1}
    copies = [id for (id,) in lab.sql(f"SELECT id {_OWN_IMAGES} AND status = 'active' ORDER BY id")]
    body |= rng.choice(
        (
            {"block_device_mapping_v2": [blank]},
            {"block_device_mapping_v2": [blank], "imageRef": lab.application_image},
            {"block_device_mapping_v2": [root, *[blank] * rng.randint(0, 1)], "imageRef": ""},
            {"imageRef": rng.choice((lab.image, lab.application_image, lab.iso, lab.uefi_image))},
            {"imageRef": rng.choice(copies or [lab.image]), "flavorRef": rng.choice(("42", "ephemeral"))},
            {"max_count": 2} if rng.random() < 0.5 else {"flavorRef": "huge", "max_count": rng.randint(1, 2)},
        )
    )
    if expires := rng.random() < 0.15:
        body["metadata"]["nova0:expires_at"] = f"{datetime.now(UTC) + timedelta(seconds=EXPIRY_S):%Y-%m-%dT%H:%M:%SZ}"
    asked = lab.create(**body)
    if asked.server:
        lab.kept.add(asked.server, EXPIRY_S if expires else None)
    if "max_count" in body:  # Each of these servers has its own operation.
        lab.history.remove(asked)
    return asked


@action(f"SELECT uuid {_LIVE} AND (vm_state = 'error' OR NOT {_FEW_SERVERS})", 2)
def force_delete(lab, server):
    lab.kept.release(server)
    return lab.act(server, "forceDelete")


@action(servers(f"{RESTING} resized rescued shelved shelved_offloaded suspended"), 0.7)
def delete(lab, server):
    lab.kept.release(server, lab.reclaim_s if lab.sql(f"{servers('active stopped')} AND uuid = ?", server) else 0)
    return lab.ask(server, "delete", "DELETE", "")


@action(servers("active stopped", more="flavor_id"), 1.5)
def resize(lab, server, flavor):
    return lab.act(server, "resize", {"flavorRef": {"42": "84", "84": "42", "ephemeral": "larger"}.get(flavor, "84")})


@action(servers("active stopped error", f"NOT {_IS_APPLICATION}"))
def rebuild(lab, server):
    [(is_on_volume,)] = lab.sql("SELECT spec ->> 'root_volume' IS NOT NULL FROM instance WHERE uuid = ?", server)
    image = lab.image if is_on_volume else lab.rng.choice((lab.image, lab.uefi_image))
    return lab.act(server, "rebuild", {"imageRef": image})


@action(servers("active stopped", _IS_APPLICATION))
def change_settings(lab, server):
    return lab.change_settings(server, env={"NUMBER": str(next(_numbers))})


@action(servers(RESTING, "(vm_state = 'stopped' OR spec LIKE '%\"iso\"%')"))
def insert(lab, server):
    return lab.change_cdrom(server, image_id=lab.iso)


@action(servers("active stopped", "spec ->> 'root_volume' IS NULL"), 0.4)
def extend_root_disk(lab, server):
    lab.ec2("modify_volume", VolumeId=VOLUME.id_of(server), Size=5 + next(_numbers))


@action(servers("active", _FEW_IMAGES), 0.7)
def ec2_image(lab, server):
    name = f"ami{next(_numbers)}"
    lab.ec2("create_image", InstanceId=lab.instance_id(server), Name=name, NoReboot=lab.rng.random() < 0.3)


@action(servers("active", _HAS_VOLUME), 0.3)
def terminate(lab, server):
    lab.kept.release(server)
    lab.ec2("terminate_instances", InstanceIds=[lab.instance_id(server)])


@action(servers("active stopped"), 0.7)
def change_shares(lab, server):
    [(host, share)] = lab.sql("SELECT host, spec ->> '$.shares[0].id' FROM instance WHERE uuid = ?", server)
    if share:
        return lab.ask(server, "changeShares", "DELETE", f"/shares/{share}?restart=true", api=NOVA0)
    return lab.attach_share(server, f"on-{host}")


@action(servers(f"{RESTING} shelved_offloaded", more=_FREE), 2)
def attach_volume(lab, server, volume):
    return lab.attach_volume(server, volume)


@action(servers(f"{RESTING} shelved_offloaded", more=_ITS_DATA))
def detach_volume(lab, server, volume):
    return lab.detach_volume(server, volume)


@action(servers("active", f"{_FREE} IS NOT NULL", _ITS_DATA))
def swap_volume(lab, server, volume):
    [(new,)] = lab.sql(f"SELECT {_FREE}")
    if lab.sql("SELECT 1 FROM volume_attachment WHERE volume_id = ? AND delete_on_termination", volume):
        lab.kept.release(new)
    return lab.swap_volume(server, volume, new)


@action(servers(RESTING, "(SELECT count(*) FROM server_snapshot WHERE instance_uuid = i.uuid) < 2"), 2)
def take_snapshot(lab, server):
    return lab.take_snapshot(server, f"snapshot{next(_numbers)}", volumes=lab.rng.random() < 0.8)


_ITS_SNAPSHOT = "(SELECT id FROM server_snapshot WHERE instance_uuid = i.uuid ORDER BY id)"


@action(servers(f"{RESTING} error", more=_ITS_SNAPSHOT), 2)
def restore_snapshot(lab, server, snapshot):
    body = {"volumes": lab.rng.random() < 0.8}
    return lab.ask(server, "restoreSnapshot", "POST", f"/snapshots/{snapshot}/restore", body, api=NOVA0)


@action(servers(RESTING, more=_ITS_SNAPSHOT))
def delete_snapshot(lab, server, snapshot):
    return lab.ask(server, "deleteSnapshot", "DELETE", f"/snapshots/{snapshot}", api=NOVA0)


@action("SELECT instance_uuid, id FROM migration WHERE status IN ('queued', 'preparing', 'running')", 3)
def end_live_migration(lab, server, migration):
    path = f"/v2.1/servers/{server}/migrations/{migration}"
    lab.send(*lab.rng.choice((("DELETE", path), ("POST", f"{path}/action", {"force_complete": None}))))


@action(servers("active stopped", _IS_APPLICATION), 3)
def update(lab, server):
    properties = {"img_oci_config": '{"Cmd": ["serve"]}', "img_oci_source": APPLICATION_SOURCE}
    properties |= {"name": "app", "container_format": "docker", "img_oci_digest": f"sha256:{next(_numbers):064x}"}
    image = (lab.rng.random() < 0.9 and lab.upload("file", **properties)) or lab.application_image
    body = {"server_id": server, "image_id": image, "watch_s": 3, "roll_back": lab.rng.random() < 0.8}
    if lab.workflow("update-application", body) and lab.rng.random() < 0.4:
        lab.fail_new_version(server, image)


@action(servers(RESTING, _FEW_SERVERS))
def copy(lab, server):
    lab.workflow("copy-server", {"server_id": server, "name": next(lab.names)})


@action(servers("active stopped", _HAS_VOLUME))
def migrate_with_volumes(lab, server):
    lab.workflow("migrate-server", {"server_id": server, "cold": lab.rng.random() < 0.5})


@action("SELECT host FROM host WHERE NOT EXISTS (SELECT 1 FROM host WHERE disabled)", 0.7)
def drain(lab, host):
    lab.workflow("drain", {"host": host, "restart": lab.rng.random() < 0.7})


@action("SELECT host FROM host WHERE disabled", 30)
def undrain(lab, host):
    if not lab.sql("SELECT 1 FROM operation WHERE kind = 'drain' AND finished_at IS NULL") or lab.rng.random() < 0.1:
        lab.command("undrain", host)


@action("SELECT uuid FROM operation WHERE subject_kind = 'workflow' AND finished_at IS NULL", 0.5)
def cancel(lab, operation):
    lab.send("POST", f"{NOVA0}/operations/{operation}/cancel")


@action(weight=0.3)
def cache_images(lab, _):
    lab.send("POST", f"/v2.1/os-aggregates/{lab.aggregate}/images", {"cache": [{"id": lab.image}]})


@action(weight=0.5)
def teach(lab, _):
    student = {"user": "kim", "project": "kim", "role": "member", "email": "", "password": "correct horse"}
    if lab.sql("SELECT 1 FROM project WHERE name = 'kim'") and lab.rng.random() < 0.5:
        server = {"name": "homework", "imageRef": lab.image, "flavorRef": "42"}
        lab.workflow("launch-class", {"class": "class", "server": server})
    elif lab.sql("SELECT 1 FROM project WHERE name = 'kim'"):
        lab.workflow(lab.rng.choice(("reset", "purge")), {"class": "class"})
    else:
        lab.workflow("create-class", {"name": "class", "students": [student | {"expires": None, "quotas": {}}]})


@action(f"SELECT 1 WHERE {_FEW_IMAGES}", 0.4)
def import_image(lab, _):
    if image := lab.upload("stage", name="imported"):
        lab.send("POST", f"/image/v2/images/{image}/import", {"method": {"name": "glance-direct"}})


@action("SELECT id FROM image WHERE deleted_at IS NULL AND (name IN ('copy', 'imported') OR name LIKE 'ami%')")
def delete_image(lab, image):
    lab.send("DELETE", f"/image/v2/images/{image}")


@action(f"SELECT 1 WHERE {_FEW_VOLUMES}", 2)
def create_volume(lab, _):
    sources = [{"size": 1}, {"size": 1, "imageRef": lab.image}]
    sources += [{"source_volid": id} for (id,) in lab.sql(volumes("available in-use"))[:1]]
    for table, key in (("volume_snapshot", "snapshot_id"), ("volume_backup", "backup_id")):
        query = f"SELECT id, size_gb FROM {table} WHERE {_OWN} AND status = 'available' ORDER BY id LIMIT 1"
        sources += [{key: id, "size": size} for id, size in lab.sql(query)]
    lab.keep("volume", lab.rng.choice(sources))


@action(f"{volumes('available', f'NOT {_FEW_VOLUMES}')} UNION SELECT id FROM volume WHERE status LIKE 'error%'", 3)
def delete_volume(lab, volume):
    lab.kept.release(volume)
    lab.delete_volume(volume)


def _act(lab, volume, name, body):
    lab.send("POST", f"{VOLUMES}/volumes/{volume}/action", {name: body})


@action(volumes("available", "migration_status IS NULL", "coalesce(name_id, id)"), 2)
def write_volume(lab, volume, id_in_pool):
    """Write as a guest would that had the volume for a while."""
    if not lab.sql("SELECT 1 FROM operation WHERE subject = ? AND finished_at IS NULL", volume):
        lab.data.write_volume(volume, id_in_pool)


@action(volumes("available in-use", "size_gb < 4", "size_gb"), 1.5)
def extend_volume(lab, volume, size_gb):
    _act(lab, volume, "os-extend", {"new_size": size_gb + 1})


@action(volumes("available"), 0.7)
def reimage_volume(lab, volume):
    _act(lab, volume, "os-reimage", {"image_id": lab.image})


@action(volumes("available in-use", _FEW_IMAGES), 0.7)
def upload_volume(lab, volume):
    body = {"image_name": "copy", "force": True, "disk_format": lab.rng.choice(("raw", "qcow2"))}
    _act(lab, volume, "os-volume_upload_image", body)


@action(volumes("available in-use"), 2)
def migrate_volume(lab, volume):
    _act(lab, volume, "os-migrate_volume", {})


@action(volumes("available in-use", f"(SELECT count(*) FROM volume_snapshot WHERE {_OWN}) < {MAX_COPIES}"), 1.5)
def snapshot_volume(lab, volume):
    lab.keep("snapshot", {"volume_id": volume, "force": True, "name": "copy"}, parent=volume)


@action(f"SELECT id FROM volume_snapshot WHERE {_OWN}")
def delete_volume_snapshot(lab, snapshot):
    lab.kept.release(snapshot)
    lab.send("DELETE", f"{VOLUMES}/snapshots/{snapshot}")


@action("SELECT id FROM volume_snapshot WHERE status LIKE 'error%'", 3)
def delete_failed_snapshot(lab, snapshot):
    lab.kept.release(snapshot)
    lab.send("POST", f"{VOLUMES}/snapshots/{snapshot}/action", {"os-force_delete": None})


_NEWEST = "(SELECT id FROM volume_snapshot WHERE volume_id = volume.id AND NOT is_managed ORDER BY created_at DESC)"


@action(volumes("available", f"{_NEWEST} IS NOT NULL", _NEWEST), 2)
def revert_volume(lab, volume, snapshot):
    _act(lab, volume, "revert", {"snapshot_id": snapshot})


@action(volumes("available in-use", f"(SELECT count(*) FROM volume_backup WHERE {_OWN}) < {MAX_COPIES}"), 1.5)
def back_up_volume(lab, volume):
    has_parent = bool(lab.sql(f"SELECT 1 FROM volume_backup WHERE volume_id = ? AND {_OWN}", volume))
    lab.keep("backup", {"volume_id": volume, "force": True, "name": "copy", "incremental": has_parent})


@action(f"SELECT id FROM volume_backup WHERE {_OWN}")
def delete_volume_backup(lab, backup):
    lab.kept.release(backup)
    lab.send("DELETE", f"{VOLUMES}/backups/{backup}")


@action(f"SELECT id, volume_id FROM volume_backup WHERE volume_id IN ({volumes('available error_restoring')})", 2)
def restore_volume_backup(lab, backup, volume):
    lab.send("POST", f"{VOLUMES}/backups/{backup}/restore", {"restore": {"volume_id": volume}})


@action(f"SELECT id FROM volume_backup WHERE {_OWN} AND status = 'available'", 0.3)
def import_volume_backup(lab, backup):
    """Import the record of a backup that the cloud still has, which it must refuse."""
    if record := lab.send("GET", f"{VOLUMES}/backups/{backup}/export_record"):
        lab.send("POST", f"{VOLUMES}/backups/import_record", record)


@action(volumes("available in-use", "NOT EXISTS (SELECT 1 FROM backup_plan WHERE volume_id IS NOT NULL)"))
def add_volume_plan(lab, volume):
    lab.add_plan(volume_id=volume)


@action("SELECT id FROM backup_plan", 3)
def run_plan(lab, plan):
    lab.send("POST", f"{NOVA0}/backup-plans/{plan}/run")


@action(servers(f"{RESTING} error", "uuid IN (SELECT owner FROM instance_tags)"), 2)
def restore_plan_backup(lab, server):
    path = f"{NOVA0}/servers/{server}/plan-backups"
    if backups := (lab.send("GET", path) or {}).get("backups"):
        lab.send("POST", f"{path}/{lab.rng.choice(backups)['id']}/restore", {"volumes": lab.rng.random() < 0.8})


@action("SELECT id FROM cloud_backup_plan", 0.7)
def run_cloud_plan(lab, plan):
    kind = lab.rng.choice(("backup", "backup", "test"))
    lab.send("POST", f"{NOVA0}/cloud-backup-plans/{plan}/run", {"backup_job": {"kind": kind}})


@action(f"SELECT id FROM restore_point WHERE server_id IN ({servers(f'{RESTING} error')})", 2)
def restore_point(lab, point):
    name, is_full = next(lab.names), not lab.sql(f"SELECT 1 WHERE {_FEW_SERVERS} AND {_FEW_VOLUMES}")
    others = ({"mode": "copy", "name": name}, {"mode": "disk", "name": name, "device": "vda"})
    body = {"mode": "replace"} if is_full or lab.rng.random() < 0.4 else lab.rng.choice(others)
    lab.send("POST", f"{NOVA0}/restore-points/{point}/restore", {"restore": body})


@action("SELECT server_id, backup FROM restore_point JOIN instance ON uuid = server_id WHERE deleted_at > 0", 0.7)
def restore_deleted_server(lab, server, backup):
    lab.command("restore", str(lab.repository), "--backup", backup, "--server", server, "--yes")


@action("SELECT id FROM alert_destination", 0.3)
def test_destination(lab, destination):
    lab.send("POST", f"{NOVA0}/alert-destinations/{destination}/test")


@action(weight=0.5)
def look_around(lab, _):
    paths = ("backup-plans", "backup-plan-quotas", "cloud-backup-plans", "backup-jobs", "restore-points", "operations")
    for path in (*paths, "unprotected-servers", "metrics/prometheus", "alert-destinations", "inventory?class=class"):
        lab.send("GET", f"{NOVA0}/{path}")
