"""Notifications as server-sent events and as casts."""

from __future__ import annotations

import itertools
import json
import re

import pytest

from nova0.controller.db.base_table import now
from nova0.controller.db.operation_tables import OutboxRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.notifications import outbox
from nova0.host.virt.fake import FAIL_KEY
from nova0.rpcapi.notifications import NotificationsAPI
from tests.operations import checker
from tests.operations.cases import CASES
from tests.waiting import wait_until

PATH, DATA = "/nova0/v1/events", "nova_object.data"
pytestmark = pytest.mark.covers("S337")


def events(answer):
    """(id, message), as they come."""
    assert answer.headers["Content-Type"] == "text/event-stream", answer.text
    for line in answer.iter_lines(chunk_size=None):
        if line.startswith(b"id: "):
            id = int(line[4:])
        elif line.startswith(b"data: "):
            yield id, json.loads(line[6:])


def test_a_listener_gets_start_end_and_error_and_goes_on_after_the_last_id(world):
    with world.users.demo.get(PATH, stream=True) as answer:
        server = world.boot(metadata={FAIL_KEY: "pause"}, user_data="c2VjcmV0")
        (_, start), (last, end) = itertools.islice(events(answer), 2)
    assert (start["event_type"], end["event_type"]) == ("instance.create.start", "instance.create.end")
    assert end.keys() == {"message_id", "publisher_id", "event_type", "priority", "timestamp", "payload"}
    data = end["payload"][DATA]
    assert (data["uuid"], data["state"], data["flavor"][DATA]["memory_mb"]) == (server, "active", 64)
    assert data["ip_addresses"][0][DATA]["address"] == world.show(server)["addresses"]["n"][0]["addr"]
    assert not re.search("lab[123]|c2VjcmV0", json.dumps(end))
    world.act(server, "pause")
    world.crash("ctl", returns=True)
    world.wait_idle()
    _, (id, error) = events(world.users.demo.get(f"{PATH}?follow=false", headers={"Last-Event-ID": str(last)}))
    assert (id, error["event_type"], error["priority"]) == (last + 2, "instance.pause.error", "ERROR")
    assert "simulated failure" in error["payload"][DATA]["fault"][DATA]["exception_message"]


def test_they_are_of_ones_project_unless_an_admin_asks(world):
    world.boot()
    users, everything = world.users, f"{PATH}?after=0&follow=false"
    assert [list(events(user.get(everything))) for user in (users.stranger, users.admin)] == [[], []]
    assert users.demo.get(f"{everything}&all_projects=1").status_code == 403
    assert list(events(users.admin.get(f"{everything}&all_projects=1")))[-1][1]["payload"][DATA]["host"]


def test_a_stream_ends_with_its_token(world):
    user = world.users.new_user("gone", "demo", "reader")
    with user.get(PATH, stream=True) as answer:
        world.users.admin.delete(f"/identity/v3/users/{user.user_id}")
        world.boot()
        assert list(events(answer)) == []


def test_who_has_missed_some_learns_it(world):
    world.do(world.boot(), "pause")
    checker.settle(world)
    assert not world.store.write(lambda: outbox.expire(now()))
    assert world.store.write(lambda: outbox.expire(now() + 8 * 86_400))
    assert [world.users.demo.get(f"{PATH}?after={id}").status_code for id in (1, 10**9, "x")] == [410, 410, 400]
    [(id, _)] = events(world.users.demo.get(f"{PATH}?after=0&follow=false"))
    assert id >= 4


def test_a_notification_from_a_wrong_clock_does_not_expire_the_earlier_ones(world):
    def expired_after(*ages_days):
        DATABASE.execute_sql("SAVEPOINT dates")
        OutboxRow.delete().execute()
        for id, days in enumerate((*ages_days, 0), 1):
            OutboxRow.create(id=id, event_type="x", project_id="", payload="{}", created_at=now() - days * 86_400)
        outbox.expire(now())
        expired, _ = outbox.kept()
        DATABASE.execute_sql("ROLLBACK TO dates")
        return expired

    assert world.store.write(lambda: [expired_after(9, 1, 400), expired_after(9, -400, 8, 1)]) == [1, 3]


def test_they_are_cast_in_order(world):
    received = {}

    class Listener(NotificationsAPI):
        def notify(self, id, message):
            received[id] = message["payload"][DATA]["uuid"], message["event_type"]

    bus = world.net.bus("ctl", "listener", ("controller",))
    bus.serve(Listener())
    bus.start()
    server = world.boot()
    wait_until(lambda: (server, "instance.create.end") in received.values())
    assert list(received) == list(range(min(received), max(received) + 1))


def test_names_and_payloads_are_novas(world, option):
    option("shelved_offload_time", -1)
    names = {
        "stop": "power_off", "start": "power_on", "rebuild": "rebuild", "rescue": "rescue", "unrescue": "unrescue",
        "attach": "interface_attach", "detach": "interface_detach", "snapshot": "snapshot", "shelve": "shelve",
        "offload": "shelve_offload", "unshelve": "unshelve", "migrate": "resize", "revert": "resize_revert",
        "resize": "resize", "confirm": "resize_confirm", "delete": "delete",
    }  # fmt: skip
    server, payloads, answers = world.boot(), {}, {}
    for case, name in names.items():
        last = world.store.read(outbox.kept)[1]
        answers[case] = CASES[case].ask(world, server).body
        world.wait_idle()
        (_, start), (_, end) = events(world.request("GET", f"{PATH}?follow=false&after={last}"))
        assert (start["event_type"], end["event_type"]) == (f"instance.{name}.start", f"instance.{name}.end")
        own = case.title() if case in ("rebuild", "rescue", "snapshot") else ""
        assert end["payload"]["nova_object.name"] == f"InstanceAction{own}Payload"
        payloads[case] = end["payload"][DATA]
    assert payloads["rescue"]["rescue_image_ref"] == world.image
    assert payloads["snapshot"]["snapshot_image_id"] == answers["snapshot"]["image_id"]
