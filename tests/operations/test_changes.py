"""The event stream says what to read again, and to whom."""

from __future__ import annotations

import itertools
from functools import partial

import pytest

from nova0.controller.compute.hosts import reports
from nova0.controller.conductor import operation
from nova0.controller.db.base_table import declared
from nova0.controller.db.changes import batch, feed
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.network_tables import PortRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Topic
from nova0.controller.network import server_ports
from nova0.host.compute.host_metrics import HostMetrics
from nova0.host.operations import prepare
from tests.listening import PATH, Listener
from tests.operations.world import HOSTS
from tests.waiting import wait_until

NETWORK = "/network/v2.0"
_numbers = itertools.count()


def listen(user, more=""):
    return Listener(user.get(PATH + more, stream=True))


def kinds_received(world, *listeners):
    """The kinds that each has got until now: a new flavor, of which all are told, marks the end."""
    flavor = {"name": f"mark{next(_numbers)}", "ram": 1, "vcpus": 1, "disk": 1}
    assert world.users.admin.post("/v2.1/flavors", {"flavor": flavor}).ok
    return [one.hears("flavors") - {"flavors"} for one in listeners]


def test_a_server_is_named_to_its_project_and_to_no_other(world):
    users = world.users
    stranger = users.stranger
    with (
        listen(users.demo) as own,
        listen(stranger) as other,
        listen(users.admin) as admin,
        listen(users.admin, "&all_projects=true") as of_all,
    ):
        server = world.boot()
        of_all.hears("servers", [server])
        assert kinds_received(world, own, other, admin) == [{"servers", "networks"}, set(), {"networks", "hosts"}]
        [(port,)] = world.sql("SELECT id FROM port WHERE device_id = ?", server)
        for change in (
            lambda: world.request("PUT", f"/v2.1/servers/{server}", {"server": {"name": "other"}}),
            lambda: world.request("POST", f"/v2.1/servers/{server}/metadata", {"metadata": {"a": "b"}}),
            lambda: users.demo.put(f"{NETWORK}/ports/{port}", {"port": {"fixed_ips": [{"ip_address": "10.9.1.9"}]}}),
            lambda: world.ask(server, "delete", "DELETE", ""),
        ):
            change()
            own.hears("servers", [server])
        assert kinds_received(world, other) == [set()]


def test_each_kind_reaches_those_who_can_see_it(world):
    users = world.users
    demo, admin, stranger = users.demo, users.admin, users.stranger
    with listen(demo) as own, listen(stranger) as other, listen(admin) as of_admin:
        assert demo.post("/v2.1/os-keypairs", {"keypair": {"name": "k"}}).ok
        assert demo.post(f"{NETWORK}/security-groups", {"security_group": {"name": "g"}}).ok
        assert demo.post(f"{NETWORK}/networks", {"network": {}}).ok
        image = demo.post("/image/v2/images", {"name": "mine"}).json()["id"]
        assert admin.put(f"/v2.1/os-quota-sets/{demo.project_id}", {"quota_set": {"cores": 99}}).ok
        assert admin.post("/identity/v3/users", {"user": {"name": "new"}}).ok
        assert admin.put("/v2.1/os-services/disable", {"host": "lab3", "binary": "nova-compute"}).ok
        mine = {"keypairs", "networks", "images", "quotas"}
        assert kinds_received(world, own, other, of_admin) == [mine, set(), mine | {"identity", "hosts"}]
        assert demo.post(f"/image/v2/images/{image}/members", {"member": stranger.project_id}).ok
        assert admin.post(f"{NETWORK}/networks", {"network": {"shared": True}}).ok
        assert kinds_received(world, other) == [{"images", "networks"}]
    assert demo.delete(f"/image/v2/images/{image}").ok


def test_an_idle_cloud_and_a_write_that_is_undone_change_nothing(world, monkeypatch, option):
    server = world.boot()
    world.wait_idle()
    load = itertools.count()
    monkeypatch.setattr(HostMetrics, "metrics", lambda self: {"cpu.percent": next(load) / 100})
    monkeypatch.setattr(reports, "KEPT_S", 0)

    def undone():
        InstanceRow.change({"uuid": server}, name="never")
        raise KeyError

    with listen(world.users.admin, "&all_projects=true") as listener:
        kinds_received(world, listener)
        world.compare()
        for host in HOSTS:
            world.machines[host].resources.report()
        world.store.write(lambda: InstanceRow.change({"uuid": server}, bandwidth={}))
        with pytest.raises(KeyError):
            world.store.write(undone)
        assert kinds_received(world, listener) == [set()]
        option("traits", ["CUSTOM_NEW"])
        world.machines["lab1"].resources.report()
        listener.hears("hosts")


def test_many_changes_become_few_frames_and_many_ids_none(world):
    tell = partial(world.store.publish, Topic.CHANGES)
    with listen(world.users.demo) as listener:
        kinds_received(world, listener)
        for number in range(101):
            tell(batch.change("servers", world.project, str(number)))
        listener.hears("servers", None)
        wait_until(lambda: tell(batch.change("images", world.project)) or len(listener.frames) >= 5)
        assert listener.frames[4][0] - listener.frames[0][0] > 0.5


def test_a_batch_is_bounded_and_who_falls_behind_reads_everything(world):
    many = batch.Batch()
    for number in range(10_000):
        many.note(batch.change("servers", f"project{number}", str(number)))
    assert len(many._ids) <= batch.MOST_ENTRIES + 1
    member = {"servers": [batch.EVERYONE, "project9999"], "hosts": [batch.EVERYONE]}
    assert batch.seen([many], member) == {"servers": None}
    changes = world.services.changes
    first, _ = changes.after(None)
    for _ in range(feed.KEPT + 1):
        changes.take_in(many)
        changes.after(None)
    assert batch.seen(changes.after(first)[1], member | {"images": [batch.EVERYONE]}) == {
        "servers": None,
        "images": None,
    }


def test_without_listeners_tables_publish_nothing(world, monkeypatch):
    monkeypatch.setattr(feed, "IDLE_S", 0.0)
    world.services.changes.after(None)
    wait_until(lambda: world.only(*HOSTS) or not world.store.publishes_changes)


def test_the_publications_of_each_table_fit_its_columns_and_need_no_extra_statement(world):
    def closure(table):
        field, before = table._meta.sorted_fields[0], DATABASE.statements
        table.update({field: field}).where(field != field).execute()
        return DATABASE.statements - before

    with listen(world.users.demo):
        for table in declared():
            assert world.store.write(partial(closure, table)) == 1


def test_a_write_that_bypasses_publication_fails_in_tests(world, monkeypatch):
    def closure():
        with monkeypatch.context() as patch:
            patch.setattr(PortRow, "write", DATABASE.execute_sql)
            server_ports.activate("unknown")

    with pytest.raises(AssertionError, match="to publish this change"):
        world.store.write(closure)


def progress_shown(world, listener, server, done):
    """As a page would learn it: by a list at each frame. A look at one server would be held (`long_poll`)."""
    shown = []
    while not shown or not done(shown[-1]):
        wait_until(lambda: "servers" in listener.kinds())  # After a gap in the feed, a frame names no IDs.
        listener.frames.clear()
        shown += world.request("GET", f"/v2.1/servers/detail?uuid={server}").json()["servers"]
    return [one["progress"] for one in shown[:-1]]


def test_the_progress_of_a_boot_moves_and_does_not_go_back(world, monkeypatch):
    monkeypatch.setattr(operation, "PROGRESS_EVERY_S", 0.0)
    real, seen = prepare._fetch_images, set()

    def fetch(guests, instance, progress, from_image):
        for percent in (30, 60):
            progress({"stage": "image", "percent": percent})
            wait_until(lambda percent=percent: percent in seen)
        progress({"stage": "disk", "percent": 0})
        world.request("GET", "/v2.1/servers")  # meanwhile it has arrived
        seen.add(("later", world.store.write(lambda: InstanceRow.known("uuid", instance.uuid).progress)))
        return real(guests, instance, progress, from_image)

    monkeypatch.setattr(prepare, "_fetch_images", fetch)
    with listen(world.users.demo) as listener:
        server = world.create().server
        shown = progress_shown(world, listener, server, lambda one: seen.add(one["progress"]) or one["progress"] == 100)
    assert shown == sorted(shown) and {30, 60, ("later", 60)} <= seen


def test_the_progress_of_a_live_migration_moves(world, option):
    server = world.boot()
    option("delays", {"migrate": "1.5"}, "fake")
    with listen(world.users.demo) as listener:
        assert world.act(server, "os-migrateLive", {"host": None, "block_migration": "auto"}).status == 202
        shown = progress_shown(world, listener, server, lambda one: one["status"] == "ACTIVE")
    assert len(set(shown) - {0, 100}) >= 2, shown
