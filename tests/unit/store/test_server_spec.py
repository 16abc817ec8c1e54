"""What a store of an earlier version has of a server is found again in its spec."""

from __future__ import annotations

import sqlite3
from contextlib import closing

import msgspec
import pytest

from nova0.controller.db.backends.sqlite import SqliteStore
from nova0.controller.db.compute_tables import UNREADABLE, InstanceRow, spec_columns
from nova0.controller.db.migrations import dialects, runner
from nova0.objects.fields import checked
from nova0.objects.instance import GuestSpec
from tests.upgrade import fixture

pytestmark = [pytest.mark.once, pytest.mark.quick]


def plain(value):
    """As the store writes it."""
    return msgspec.json.encode(value).decode()


FLAVOR = {"flavor_id": "1", "name": "small\n", "vcpus": 2, "memory_mb": 512, "root_gb": 1, "extra_specs": {"a": "x\\n"}}
IMAGE = {"id": "i1", "name": "debian\n", "size": 1, "sha512": "ab", "disk_format": "raw", "properties": {
    "os_distro": "debian", "bell": "a\x07b\x7f", "path": "C:\\new"}}  # fmt: skip
COLUMNS = {
    "generation": 1, "name": "s", "hostname": "s", "project_id": "p", "user_id": "u", "vm_state": "active",
    "power_state": 1, "flavor": plain(FLAVOR), "image": plain(IMAGE), "config_drive": 1, "metadata": "{}",
    "system_metadata": "{}", "tags": "[]", "scheduler_hints": '{"group":"g"}', "requested_networks": '[{"uuid":"n"}]',
    "security_groups": '["default"]', "block_devices": "[]", "disk_config": "AUTO", "launch_index": 3,
    "reservation_id": "r", "progress": 0, "root_device_name": "/dev/vda", "created_at": 1.0, "key_name": "mine\n",
    "key_data": "ssh-ed25519 AAAA me\n", "requested_zone": "east", "wanted_host": "lab1", "description": 'a "b"\nc',
    "access_ip_v4": "192.0.2.7", "user_data": "eA==",
}  # fmt: skip


@pytest.fixture
def store(tmp_path):
    """Of schema 11 until it was opened: a server, and one whose flavor is no JSON."""
    path = tmp_path / "store.sqlite"
    with closing(sqlite3.connect(path)) as old:
        for number, file in runner.numbered():
            if number < 12:
                old.executescript(";".join(dialects.statements(file.read_text(), "sqlite")))
        old.execute("PRAGMA user_version = 11")
        for more in ({"uuid": "u1"}, {"uuid": "u2", "flavor": "{"}):
            values = COLUMNS | more
            places = ", ".join("?" * len(values))
            old.execute(f"INSERT INTO instance ({', '.join(values)}) VALUES ({places})", list(values.values()))
        old.commit()
    made = SqliteStore(path)
    yield made
    made.close()


def test_a_spec_is_made_of_the_columns_there_were_and_fits_what_hosts_take(store):
    row = store.read(lambda: InstanceRow.known("uuid", "u1"))
    spec = row.spec
    assert (spec.flavor.name, spec.image.name, spec.keypair.name) == ("small", "debian", "mine")
    assert spec.flavor.extra_specs == {"a": "x\\n"}
    assert spec.image.properties == {"os_distro": "debian", "bell": "a7b", "path": "C:\\new"}
    assert (spec.config_drive, spec.launch_index, spec.disk_config) == (True, 3, "AUTO")
    assert (spec.zone, spec.wanted_host, spec.forced_host) == ("east", "lab1", None)
    assert (spec.hints, spec.requested_networks, spec.security_groups) == ({"group": "g"}, [{"uuid": "n"}], ["default"])
    assert (spec.description, spec.access_ip_v4, spec.access_ip_v6) == ('a "b"\nc', "192.0.2.7", None)
    assert (row.flavor_id, row.image_id, row.vcpus, row.memory_mb, row.user_data) == ("1", "i1", 2, 512, "eA==")
    checked(GuestSpec(**spec.for_host()))


def test_a_spec_that_cannot_be_read_raises_where_it_is_used_and_shows_as_empty(store):
    row = store.read(lambda: InstanceRow.known("uuid", "u2"))
    assert row.shown_spec is UNREADABLE
    with pytest.raises(msgspec.ValidationError, match="spec"):
        _ = row.spec


@pytest.mark.parametrize("archive", fixture.archives(), ids=lambda path: path.name)
def test_every_server_of_an_earlier_commit_has_a_spec(archive, tmp_path):
    fixture.unpack(archive, tmp_path)
    path = tmp_path / "lab1/store.sqlite"
    with closing(sqlite3.connect(path)) as old:
        name = "flavor, '$.name'" if old.execute("PRAGMA user_version").fetchone()[0] < 13 else "spec, '$.flavor.name'"
        before = dict(old.execute(f"SELECT uuid, json_extract({name}) FROM instance"))
    store = SqliteStore(path)
    try:
        rows = store.read(lambda: list(InstanceRow.select()))
    finally:
        store.close()
    assert {row.uuid: row.spec.flavor.name for row in rows} == before and before
    assert all(getattr(row, name) == value for row in rows for name, value in spec_columns(row.spec).items())
