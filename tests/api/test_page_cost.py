"""A page costs what it shows, however many rows there are: counted, not timed."""

from __future__ import annotations

from contextlib import closing
from urllib.parse import urlencode

import msgspec
from served import login
from test_budget import Crowd, crowd_of

from nova0.controller.db.base_table import new_id
from nova0.controller.db.compute_tables import ActionRow
from nova0.controller.db.identity_tables import GroupRow, ProjectRow, UserRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.volume.tables import VolumeAttachmentRow, VolumeBackupRow, VolumeRow, VolumeSnapshotRow
from nova0.controller.volume.type_tables import VolumeTypeRow
from tests import stores

PAGES = {  # what -> (its path, what marks one)
    "servers": ("/v2.1/servers/detail", "id"),
    "ports": ("/network/v2.0/ports", "id"),
    "images": ("/image/v2/images", "id"),
    "instanceActions": ("/v2.1/servers/{}/os-instance-actions", "request_id"),
    "volumes": ("/volume/v3/volumes/detail", "id"),
    "snapshots": ("/volume/v3/snapshots/detail", "id"),
    "backups": ("/volume/v3/backups/detail", "id"),
    "attachments": ("/volume/v3/attachments", "id"),
}
ADMIN_PAGES = {name: (f"/identity/v3/{name}", "id") for name in ("users", "projects", "groups")}
_ROWS_READ = (  # by this connection, since it last reported
    "SELECT sum(pg_stat_get_xact_tuples_returned(oid)) FROM pg_class WHERE relnamespace = 'public'::regnamespace"
)


def crowd_with(place, count) -> Crowd:
    """So many of each of PAGES, all of them demo's."""
    crowd = crowd_of(place, count, 1, 1, images=count)
    crowd.store.write(ActionRow.update(instance_uuid=crowd.servers[0]).execute)
    crowd.store.write(lambda: add_volumes_and_identities(count))
    if stores.kind() == "postgresql":
        crowd.store.maintain(lambda: DATABASE.execute_sql("ANALYZE"))  # as autovacuum will
    crowd.ask("POST", "/identity/v3/auth/tokens", login("demo", "demo"))
    return crowd


def add_volumes_and_identities(count):
    common = {"project_id": ProjectRow.known("name", "demo").id, "user_id": "u", "size_gb": 1}
    type_id = VolumeTypeRow.create(name="pages").id
    for _ in range(count):
        volume_id = VolumeRow.create(type_id=type_id, zone="nova", **common).id
        VolumeSnapshotRow.create(volume_id=volume_id, **common)
        VolumeBackupRow.create(volume_id=volume_id, store="file", **common)
        VolumeAttachmentRow.create(volume_id=volume_id)
        for table in (UserRow, ProjectRow, GroupRow):
            table.create(id=new_id(), name=new_id(), domain_id="default")


def count_work(store, work):
    """Each read adds to `work`: hundreds of SQLite's instructions, or rows that PostgreSQL looked at."""
    read = store.read

    def counted(closure):
        if DATABASE.dialect == "sqlite":
            DATABASE.connection().set_progress_handler(lambda: work.append(1), 100)
            return closure()
        before, found = DATABASE.rows(_ROWS_READ)[0][0], closure()
        work.append(DATABASE.rows(_ROWS_READ)[0][0] - before)
        return found

    store.read = store.read_short = lambda closure: read(lambda: counted(closure))


def test_many_filters_by_property_cost_as_many_rows_as_match(tmp_path):
    crowd, work, properties = crowd_with(tmp_path, 100), [], {f"k{number}": "v" for number in range(32)}
    with closing(crowd.store):
        crowd.store.write(ImageRow.update(properties=properties).execute)
        crowd.store.maintain(lambda: DATABASE.execute_sql("ANALYZE image_properties"))
        count_work(crowd.store, work)
        status, answer = crowd.ask("GET", f"/image/v2/images?{urlencode(properties)}")
    assert (status, len(msgspec.json.decode(answer)["images"])) == (200, 100) and sum(work) < 30_000


def test_a_page_of_many_rows_reads_no_more_than_one_of_few(tmp_path):
    costs = {}
    for count in (300, 3000):
        crowd, work = crowd_with(tmp_path / str(count), count), []
        with closing(crowd.store):
            count_work(crowd.store, work)
            for name, (path, key) in (PAGES | ADMIN_PAGES).items():
                if name in ADMIN_PAGES:
                    crowd.ask("POST", "/identity/v3/auth/tokens", login("admin", "admin"))
                path = path.format(crowd.servers[0])
                listed = msgspec.json.decode(crowd.ask("GET", f"{path}?limit={count // 3}")[1])[name]
                work.clear()
                for start, query in ((0, ""), (len(listed) - 20, f"&marker={listed[-21][key]}")):
                    page = msgspec.json.decode(crowd.ask("GET", f"{path}?limit=20{query}")[1])[name]
                    assert page == listed[start : start + 20]
                costs.setdefault(name, []).append(sum(work))
    slack = 20 if stores.kind() == "sqlite" else 500  # its planner looks at rows, too
    assert {name: (few, many) for name, (few, many) in costs.items() if not 0 < many <= 1.3 * few + slack} == {}
