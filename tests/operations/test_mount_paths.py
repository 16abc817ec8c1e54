"""The mount path of a container's volume belongs to its attachment, and survives changes of the server's metadata."""

from nova0.controller.db.backends import factory
from nova0.controller.db.migrations import runner
from nova0.objects.server_properties import MOUNT
from tests import stores
from tests.operations.client import HOST
from tests.operations.test_server_snapshots import done
from tests.operations.test_server_volumes import attach

PROPERTY = {MOUNT + "data": "/srv/data"}


def paths(world, server):
    """Return the paths that the host has, after verifying that the API shows the same ones."""
    shown = world.request("GET", f"/v2.1/servers/{server}/os-volume_attachments").json()["volumeAttachments"]
    found = [one.path for one in world.record(server).volumes]
    assert [one.get("nova0:mount_path", "") for one in shown] == found
    return found


def set_metadata(world, server, metadata):
    assert world.request("PUT", f"/v2.1/servers/{server}/metadata", {"metadata": metadata}).ok


def with_volume(world):
    mapping = {"source_type": "volume", "destination_type": "volume", "uuid": world.new_volume(), "tag": "data"}
    return world.boot(block_device_mapping_v2=[mapping], metadata=PROPERTY), mapping["uuid"]


def test_the_path_survives_a_rebuild_with_other_metadata_and_a_swap(world):
    server, volume = with_volume(world)
    assert world.show(server)["metadata"] == PROPERTY
    assert world.do(server, "rebuild", {"imageRef": world.image, "metadata": {"a": "b"}})["metadata"] == {"a": "b"}
    assert paths(world, server) == ["/srv/data"]
    done(world, world.swap_volume(server, volume, world.new_volume()))
    assert paths(world, server) == ["/srv/data"]
    world.do(server, "rebuild", {"imageRef": world.image, "metadata": {MOUNT + "data": "/new"}})
    set_metadata(world, server, {})
    assert paths(world, server) == ["/new"]


def test_the_property_changes_the_path_at_the_next_start_and_its_removal_does_not(world):
    server, volume = world.boot(metadata=PROPERTY), world.new_volume()
    attach(world, server, volume, tag="data")
    set_metadata(world, server, {})
    assert paths(world, server) == ["/srv/data"]
    driver = world.machines[world.show(server)[HOST]].driver
    defined_at = driver.find(server).generation
    world.do(server, "os-stop")
    set_metadata(world, server, {MOUNT + "data": "/new"})
    set_metadata(world, server, {})
    world.do(server, "os-start")
    assert paths(world, server) == ["/new"] and driver.find(server).generation > defined_at
    done(world, world.detach_volume(server, volume))
    attach(world, server, volume, tag="data")
    assert paths(world, server) == [""]


def test_the_migration_copies_the_properties_to_the_attachments(tmp_path, monkeypatch):
    where, steps = stores.location(tmp_path / "old.sqlite", template="template1"), runner.numbered()
    number = next(number for number, file in steps if file.stem.endswith("_mount_paths"))
    with monkeypatch.context() as patch:
        patch.setattr(runner, "numbered", lambda: [one for one in steps if one[0] < number])
        factory.open_store(where).close()
    for server, tag, path in ("a", "data", "/a"), ("b", "data", "/b"), ("b", "unused", "/c"):
        stores.sql(where, "INSERT INTO instance_metadata VALUES (?, ?, ?)", server, MOUNT + tag, path)
    columns = "id, server_id, tag, volume_id, status, bus, read_only, delete_on_termination, created_at"
    for row in ("1", "a", "data"), ("2", "b", "data"), ("3", "a", "unused"), ("4", "a", None):
        values = "?, ?, ?, 'v', 'attached', 'virtio', FALSE, FALSE, 1"
        stores.sql(where, f"INSERT INTO volume_attachment ({columns}) VALUES ({values})", *row)
    factory.open_store(where).close()
    assert stores.sql(where, "SELECT path FROM volume_attachment ORDER BY id") == [("/a",), ("/b",), ("",), ("",)]
