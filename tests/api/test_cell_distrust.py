"""A cell that lies can affect only its own servers, and learns no secret of its parent."""

import http.client
import json

import msgspec
import pytest
from cell_tree import ok, tree_of
from served import PASSWORD

from nova0.controller.api.cells import responses
from nova0.controller.auth.tokens import read_key
from nova0.controller.cells.parent import client, mirror
from nova0.controller.cells.parent.client import CellUnreachable, Link, Response
from nova0.controller.cells.tables import CellRow

NEW = "11111111-2222-4333-8444-555555555555"
ROOT = "https://parent.example/cells/east/network"


@pytest.fixture(scope="module")
def tree(tmp_path_factory):
    with tree_of(tmp_path_factory.mktemp("cells"), east="top", west="top") as made:
        made.add_host("top")
        yield made


def report_from_east(tree, base, **changes):
    """Apply a changed report as if east had sent it, and return the parent's row in the same transaction."""
    store, report = tree.top.store, msgspec.structs.replace(base, digest="", **changes)

    def apply():
        mirror.apply("east", report, store.clock.now())
        raise StopIteration(mirror.InstanceRow.one("uuid", report.id))  # The transaction is rolled back.

    with pytest.raises(StopIteration) as raised:
        store.write(apply)
    return raised.value.value


@pytest.mark.covers("S332")
def test_a_cell_cannot_change_or_claim_other_servers(tree):
    own, other, local = tree.boot("east"), tree.boot("west"), tree.boot("nova")
    base, stranger = tree.row("top", own).cell_report, tree.top.stranger.project_id
    assert report_from_east(tree, base, name="changed").name == "changed"
    for id in (other, local):
        assert report_from_east(tree, base, id=id, name="changed").name == "web"
    assert report_from_east(tree, base, project_id=stranger).project_id == tree.top.demo.project_id
    assert report_from_east(tree, base, id=NEW).cell == "east"
    assert report_from_east(tree, base, id=NEW, project_id=stranger) is None
    assert report_from_east(tree, base, vcpus=0).vcpus == 1
    tree.top.store.write(lambda: mirror.apply_bucket("east", other[:2], {own: None}, tree.top.store.clock.now()))
    assert tree.show(other)["OS-EXT-STS:task_state"] is None


def test_a_cell_cannot_read_an_image_of_another_project(tree):
    base = tree.row("top", tree.boot("east")).cell_report
    secret = tree.add_image(visibility="private", owner=tree.top.stranger.project_id, properties={"key": "secret"})
    assert report_from_east(tree, base, image_id=secret).spec.image.properties == {}


def test_a_report_that_was_overtaken_is_not_applied(tree):
    asked_at, id = tree.top.store.clock.now(), tree.boot("east")
    old = msgspec.structs.replace(tree.row("top", id).cell_report, name="old", digest="")
    assert tree.top.store.write(lambda: mirror.apply("east", old, asked_at)) is False
    assert tree.top.store.write(lambda: mirror.apply_bucket("east", id[:2], {}, asked_at)) is False
    assert (tree.show(id)["name"], tree.show(id)["OS-EXT-STS:task_state"]) == ("web", None)


@pytest.mark.parametrize(
    "change",
    [
        {"name": "a\0b"},
        {"name": "x" * 256},
        {"vm_state": "deleted"},
        {"vm_state": "odd"},
        {"vcpus": -1},
        {"id": NEW},
        {"site": "../west"},
        {"image_id": "../token.key"},
        {"addresses": [{"network": "n", "ip": "<script>", "mac": ""}]},
    ],
)
def test_an_invalid_report_is_ignored(tree, change):
    id = tree.boot("east")
    report = msgspec.to_builtins(tree.row("top", id).cell_report)
    assert mirror.decode(json.dumps(report).encode(), id)
    assert mirror.decode(json.dumps(report | change).encode(), id) is None


def answer(body, **headers):
    message = http.client.HTTPMessage()
    for name, value in headers.items():
        message[name.replace("_", "-")] = value
    data = body if isinstance(body, bytes) else json.dumps(body).encode()
    return responses.answer_of(Link(CellRow(name="east", url=""), ""), Response(200, message, data), ROOT)


def test_no_link_or_header_of_a_cell_leads_a_client_elsewhere():
    elsewhere = ["https://other.example/v2.0/ports?marker=1", "//other.example/x", "@other.example", "https://[x"]
    for url in elsewhere:
        body = {"next": url, "links": {"next": url}, "ports": [{"links": [{"rel": "self", "href": url}]}]}
        made = answer(body | {"ports_links": [{"href": url}]}, Location=url, Link=url, Set_Cookie="a=b")
        found = [made.body["next"], made.body["links"]["next"], made.body["ports"][0]["links"][0]["href"]]
        found += [made.body["ports_links"][0]["href"], made.headers["Location"]]
        assert all(one == ROOT or one.startswith(f"{ROOT}/") for one in found), found
        assert set(made.headers) == {"Location", "X-Content-Type-Options"}


@pytest.mark.parametrize("body", [b"<html><script>", b"[]", b'{"a":' * 100 + b"1" + b"}" * 100])
def test_a_response_that_is_not_a_json_document_is_refused(body):
    with pytest.raises(CellUnreachable):
        answer(body, Content_Type="text/html")


def test_a_response_over_the_limit_is_refused(tree, monkeypatch):
    id = tree.boot("east")
    link = Link.to("east", tree.top.store, tree.top.services.state_dir)
    monkeypatch.setattr(client, "MAX_RESPONSE_BYTES", 500)
    with pytest.raises(CellUnreachable) as raised:
        link.request("GET", f"{client.UPLINK}/servers/{id}")
    assert "too large" in raised.value.reason


def test_no_token_password_or_key_of_the_parent_reaches_a_cell(tree, monkeypatch):
    tree.wait_for_link("east", "up")
    sent, request = [], http.client.HTTPConnection.request

    def record(connection, method, path, body, headers):
        sent.append(repr((path, body, headers)))
        return request(connection, method, path, body, headers)

    monkeypatch.setattr(http.client.HTTPConnection, "request", record)
    user = tree.top.new_user("eve", "fresh", "member")
    ok(tree.act(tree.boot("east", user), "os-stop", http=user), 202)
    ok(user.get("/cells/east/network/v2.0/networks", headers={"X-Subject-Token": user.token, "Cookie": user.token}))
    assert any("/network/v2.0/networks" in one for one in sent)
    for secret in (user.token, PASSWORD, "argon2", read_key(tree.top.services.state_dir).decode()):
        assert not any(secret in one for one in sent)
