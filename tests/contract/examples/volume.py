import json
from contextlib import contextmanager

from nova0.controller.ec2 import kinds
from tests.contract.example import Rest
from tests.contract.examples.core import frozen_host, reporting
from tests.iscsi import LUN

EXAMPLES = {
    "volumes": Rest(
        "/volume/v3/volumes",
        "volume",
        lambda tenant: {"size": 1},
        ready="available",
        dry_run=lambda ec2, id: ec2.create_snapshot(VolumeId=kinds.VOLUME.id_of(id), DryRun=True),
    ),
    "volume snapshots": Rest(
        "/volume/v3/snapshots", "snapshot", lambda tenant: {"volume_id": tenant.create("volumes")}, ready="available"
    ),
    "backups": Rest(
        "/volume/v3/backups", "backup", lambda tenant: {"volume_id": tenant.create("volumes")}, ready="available"
    ),
}


@contextmanager
def failed_pool(lab):
    with reporting(lab, lambda state: state["pools"][0].update(trouble="the pool is read-only")):
        yield "the pool is read-only"


@contextmanager
def blocked_lun(lab):
    id, update = lab.tenant().need("volumes"), "UPDATE volume SET lun = ?, lun_sessions = ? WHERE id = ?"
    with frozen_host(lab):
        lab.sql(update, LUN, json.dumps({"0" * 32: ["lab2", id]}), id)
        yield f"may still write to the iSCSI volume {id}"
        lab.sql(update, None, None, id)


FAULTS = {"volumes": failed_pool, "iscsi": blocked_lun}
