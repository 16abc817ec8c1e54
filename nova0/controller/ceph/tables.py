"""Tables of the Ceph add-on. They are empty while it is disabled."""

from __future__ import annotations

from pathlib import Path

import msgspec
from peewee import BigIntegerField, BooleanField, CharField, FloatField, IntegerField, TextField

from nova0.controller.db.base_table import Table, new_id, now
from nova0.controller.identity.credentials import KEY_FILE, Vault
from nova0.objects.ceph import CephMember, Cluster
from nova0.objects.errors import VolumeError

# A member has these states in this order, but it returns from RESTARTING to READY.
JOINING, READY, WAITING, RESTARTING = "joining", "ready", "waiting", "restarting"
DRAINING, REMOVING, RETIRED = "draining", "removing", "retired"
LEAVING = (DRAINING, REMOVING, RETIRED)


class CephRow(Table):
    """The only row of this table enables the add-on."""

    id = CharField(primary_key=True)  # This is Ceph's fsid.
    secret = TextField()  # This is a `Cluster`, encrypted with the credential key.
    status = CharField(default="starting")  # It is "starting", "running" or "stopping".
    error = TextField(default="")  # The current change cannot continue for this reason.

    class Meta:
        table_name = "ceph_cluster"

    def cluster(self, state_dir: Path) -> Cluster:
        if (text := Vault(state_dir).opened(self.secret)) is None:
            raise VolumeError(f"Ceph's keys cannot be decrypted: restore the controller's {KEY_FILE}")
        return msgspec.json.decode(text, type=Cluster)


class MemberRow(Table):
    """A disk of the cluster. A host has several rows only while one of them is REMOVING or RETIRED."""

    id = CharField(primary_key=True, default=new_id)
    host = CharField()
    disk = CharField(default="")
    size_bytes = BigIntegerField()
    revision = IntegerField(default=0)
    has_monitor = BooleanField(default=False)
    state = CharField(default=JOINING)
    created_at = FloatField(default=now)

    class Meta:
        table_name = "ceph_member"

    def member(self) -> CephMember:
        return CephMember(
            id=self.id, host=self.host, disk=self.disk, size_bytes=self.size_bytes, revision=self.revision
        )


def members() -> list[MemberRow]:
    return MemberRow.where("1 = 1 ORDER BY host, created_at")
