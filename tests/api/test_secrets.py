"""The Key Manager API stores secrets, and gives their payloads only to the users who may read them."""

import base64
import logging
import time
import uuid
from contextlib import closing
from dataclasses import replace

import pytest
from cell_tree import ok
from secret_requests import BINARY, V1, container, store
from served import client_env

from nova0.controller.api import application
from nova0.controller.auth.policy import Policy
from nova0.controller.context import RequestContext
from nova0.controller.db.transfer.comparison import Comparison
from nova0.controller.secrets import acls, consumers, service
from nova0.controller.secrets.tables import ContainerRow, SecretRow
from tests import stores

TEXT = {"Content-Type": "text/plain; charset=UTF-8"}


@pytest.fixture
def user(cloud):
    """Return a member of a new project."""
    return cloud.new_user("owner", uuid.uuid4().hex, "member")


def test_a_payload_is_stored_once_in_one_or_two_steps(cloud):
    demo, data = cloud.demo, bytes(range(256))
    binary, text = store(demo, data), store(demo, None)
    assert "content_types" not in ok(demo.get(text))
    ok(demo.get(f"{text}/payload"), 404)
    ok(demo.put(text, {}), 415)
    ok(demo.put(text, data=data, headers=TEXT), 400)
    ok(demo.put(text, data=" grün\r\n".encode(), headers=TEXT), 204)
    ok(demo.put(text, data="other", headers=TEXT), 409)
    assert ok(demo.get(text))["content_types"] == {"default": "text/plain"}
    assert demo.get(f"{text}/payload").text == " grün\r\n"
    answer = demo.get(f"{binary}/payload")
    assert (answer.content, answer.headers["Cache-Control"]) == (data, "no-store")
    for path, accept in ((f"{binary}/payload", "text/plain"), (f"{text}/payload", "text/html"), (text, "text/plain")):
        ok(demo.get(path, headers={"Accept": accept}), 406)
    ok(demo.delete(binary), 204)
    ok(demo.get(f"{binary}/payload"), 404)


@pytest.mark.parametrize(
    ("path", "body", "status", "cause"),
    [
        ("secrets", {"payload": "a"}, 400, "content type"),
        ("secrets", {"payload": "", **BINARY}, 400, "empty"),
        ("secrets", {"payload": "a!", **BINARY}, 400, "valid base64"),
        ("secrets", {"payload": "a", "payload_content_type": "application/octet-stream"}, 400, "base64"),
        ("secrets", {"payload": "a" * 262145, "payload_content_type": "text/plain"}, 413, "262144"),
        ("secrets", {"expiration": "2001-01-01T00:00:00"}, 400, "future"),
        ("secrets", {"transport_key_needed": "true"}, 400, "transport keys"),
        ("containers", {"type": "rsa"}, 400, "public_key and private_key"),
        ("containers", {"type": "generic", "secret_refs": [{"secret_ref": "a"}]}, 400, "UUID"),
        ("containers", {"type": "generic", "secret_refs": [{"secret_ref": "a"}] * 2}, 400, "different names"),
        ("orders", {}, 501, "orders"),
    ],
)
def test_a_refusal_names_its_cause(cloud, path, body, status, cause):
    assert cause in ok(cloud.demo.post(f"{V1}/{path}", body), status)["description"]


def test_a_payload_is_in_no_file_log_or_trace(cloud, caplog):
    caplog.set_level(logging.DEBUG, "nova0")
    text = uuid.uuid4().hex
    created = cloud.demo.post(f"{V1}/secrets", {"payload": text, "payload_content_type": "text/plain"})
    path = ok(created)["secret_ref"].removeprefix(cloud.url)
    assert cloud.demo.get(f"{path}/payload").text == text
    trace = ok(cloud.demo.get(f"/nova0/v1/traces/{created.headers['X-OpenStack-Request-Id']}"))
    refused = ok(cloud.demo.post(f"{V1}/secrets", {"payload": text, "unknown": 1}), 400)
    row = cloud.store.read(lambda: SecretRow.known("id", path[-36:]).__data__)
    seen = f"{caplog.text}{trace}{refused}{row}".encode()
    seen += b"".join(one.read_bytes() for one in cloud.services.state_dir.rglob("*") if one.is_file())
    assert text.encode() not in seen and base64.b64encode(text.encode()) not in seen


def test_roles_and_acls_decide_who_reads_a_payload(cloud):
    users = {name: getattr(cloud, name) for name in ("demo", "reader", "stranger", "admin")}
    users["peer"], path = cloud.new_user("peer", "demo", "member"), store(cloud.demo, name="guarded")

    def allowed(suffix):
        return {name for name, http in users.items() if http.get(path + suffix).ok}

    def listing(query=""):
        return {name for name, http in users.items() if ok(http.get(f"{V1}/secrets?name=guarded{query}"))["total"]}

    assert (allowed("/payload"), allowed("")) == ({"demo", "peer"}, {"demo", "peer", "reader", "admin"})
    assert listing() == {"demo", "peer", "reader"}
    ok(cloud.demo.put(f"{path}/acl", {"read": {"users": [cloud.stranger.user_id, cloud.reader.user_id]}}))
    ok(cloud.demo.patch(f"{path}/acl", {"read": {"project-access": False}}))
    assert (allowed("/payload"), allowed("/acl")) == ({"demo", "stranger"}, {"demo"})
    assert (listing(), listing("&acl_only=true")) == ({"demo"}, {"stranger", "reader"})
    for http in (cloud.stranger, users["peer"]):
        attempts = http.delete(path), http.delete(f"{path}/acl"), http.put(f"{path}/acl", {})
        assert {one.status_code for one in (*attempts, http.put(f"{path}/metadata", {"metadata": {}}))} == {403}
    ok(cloud.stranger.post(f"{V1}/containers", {"type": "generic", "secret_refs": [{"secret_ref": path}]}), 404)
    assert ok(cloud.demo.delete(f"{path}/acl")) == {}
    assert (allowed("/payload"), listing("&acl_only=true")) == ({"demo", "peer"}, set())


def test_a_custom_role_gets_payloads_only_by_name(tmp_path):
    call = "key-manager GET /secrets/{id}/payload"
    (file := tmp_path / "policy.toml").write_text(f'a.calls = ["* GET *"]\nb.calls = ["{call}"]\n')
    policy = Policy(file, application.calls())
    contexts = [RequestContext(request_id="", roles=frozenset(role)) for role in "ab"]
    assert ["member" in policy.widened(one, call, "member").roles for one in contexts] == [False, True]


def test_lists_are_filtered_sorted_and_paged(user):
    paths = [
        store(
            user, name=name, bit_length=bits, algorithm="aes" if bits else None, expiration=f"{year}-01-01T00:00:00.5"
        )
        for name, bits, year in (("a", 256, 2101), ("b", 128, 2102), ("c", None, 2103))
    ]
    expected = {
        "name=b": "b",
        "alg=aes&bits=256": "a",
        "sort=bit_length": "cba",
        "sort=status,name:desc&offset=1": "ba",
        "expiration=2102-01-01T00:00:00": "b",
        "expiration=gt:2101-01-01T00:00:00,lte:2103-01-01T00:00:00": "bc",
        f"marker={paths[1]}": "c",
    }
    found = {query: ok(user.get(f"{V1}/secrets?{query}"))["secrets"] for query in expected}
    assert {query: "".join(one["name"] for one in page) for query, page in found.items()} == expected
    last = ok(user.get(ok(user.get(f"{V1}/secrets?alg=aes&limit=1"))["next"].removeprefix(user.url)))
    assert (last.keys(), last["total"], last["secrets"][0]["name"]) == ({"secrets", "total", "previous"}, 2, "b")
    for query in ("sort=sealed", "created=gt:soon", "limit=-1", "name=%00"):
        ok(user.get(f"{V1}/secrets?{query}"), 400)


def test_quotas_count_secrets_and_their_size_until_they_expire(cloud, user):
    def expire(path):
        cloud.store.write(lambda: SecretRow.change({"id": path[-36:]}, expires_at=time.time() - 1))

    quotas, body = f"{V1}/project-quotas/{user.project_id}", {"project_quotas": {"secrets": 2, "size_kb": 2}}
    ok(user.put(quotas, body), 403)
    ok(cloud.admin.put(quotas, body), 204)
    large, empty = store(user, b"a" * 1025), store(user, None)
    assert "for secrets:" in ok(user.post(f"{V1}/secrets", {}), 403)["description"]
    assert "secrets_size_kb" in ok(user.put(empty, data="a", headers=TEXT), 403)["description"]
    expire(large)
    ok(user.get(f"{large}/payload"), 404)
    assert ok(user.get(f"{V1}/secrets"))["total"] == 1
    kept = store(user)
    expire(empty)
    service.sweep(cloud.store, cloud.services.state_dir)
    assert [row.id for row in cloud.store.read(lambda: SecretRow.where("project_id = ?", user.project_id))] == [
        kept[-36:]
    ]
    assert ok(cloud.admin.get(f"{V1}/project-quotas"))["project_quotas"][0]["project_quotas"]["secrets"] == 2
    ok(cloud.admin.delete(quotas), 204)
    ok(cloud.admin.get(quotas), 404)
    assert ok(user.get(f"{V1}/quotas"))["quotas"]["secrets"] == 1000


def test_only_a_generic_container_changes(cloud, monkeypatch):
    monkeypatch.setattr("nova0.controller.secrets.containers.MAX_ENTRIES", 1)
    demo, secret = cloud.demo, store(cloud.demo)
    generic, entry = container(demo), {"name": "a", "secret_ref": demo.url + secret}
    ok(demo.post(f"{container(demo, 'certificate', certificate=secret)}/secrets", entry), 400)
    attempts = entry, entry, entry | {"name": "b"}
    assert [demo.post(f"{generic}/secrets", one).status_code for one in attempts] == [201, 409, 400]
    assert ok(demo.get(generic))["secret_refs"] == [entry]
    assert [demo.delete(f"{generic}/secrets", json=entry).status_code for _ in range(2)] == [204, 404]


@pytest.mark.parametrize(
    ("create", "fields"), [(store, ("service", "resource_type", "resource_id")), (container, ("name", "URL"))]
)
def test_consumers_are_unique_limited_and_owned(cloud, monkeypatch, create, fields):
    monkeypatch.setattr(consumers, "MAX_CONSUMERS", 2)
    demo, path = cloud.demo, create(cloud.demo)
    own, foreign, third = (dict.fromkeys(fields, text) for text in "abc")
    ok(cloud.stranger.post(f"{path}/consumers", foreign), 403)
    ok(demo.put(f"{path}/acl", {"read": {"users": [cloud.stranger.user_id]}}))
    ok(cloud.stranger.post(f"{path}/consumers", foreign))
    assert [demo.post(f"{path}/consumers", one).status_code for one in (own, own, third)] == [200, 200, 403]
    ok(cloud.stranger.delete(f"{path}/consumers", json=own), 403)
    assert ok(demo.delete(f"{path}/consumers", json=foreign))["consumers"] == [own]
    assert ok(demo.get(f"{path}/consumers"))["total"] == 1


def test_metadata_is_edited_within_its_limit(cloud, monkeypatch):
    demo, path = cloud.demo, f"{store(cloud.demo)}/metadata"
    monkeypatch.setattr(service, "MAX_METADATA", 2)
    ok(demo.put(path, {"metadata": {"A": "1"}}), 201)
    assert [demo.post(path, {"key": key, "value": "2"}).status_code for key in "abc"] == [409, 201, 400]
    ok(demo.put(f"{path}/b", {"key": "b", "value": "3"}))
    ok(demo.delete(f"{path}/a"), 204)
    ok(demo.get(f"{path}/a"), 404)
    assert ok(demo.get(path)) == {"metadata": {"b": "3"}}


@pytest.mark.parametrize(("table", "columns"), [(SecretRow, {}), (ContainerRow, {"type": "generic"})])
def test_a_restore_keeps_only_the_access_that_both_databases_grant(tmp_path, table, columns):
    class Later(Comparison):
        def later(self, asked):
            rows = table(id="changed", readers=["b", "c"], is_private=True), table(id="same", readers=["a", "b"])
            return rows if asked is table else []

    def restore():
        for id in ("changed", "deleted", "same"):
            table.create(id=id, project_id="p", creator_id="u", readers=["a", "b"], **columns)
        lines = list(acls.carry_over(Later(None)))
        return len(lines), [(row.readers, row.is_private) for row in table.where("TRUE ORDER BY id")]

    with closing(stores.open_store(tmp_path / "store.sqlite")) as restored:
        assert restored.write(restore) == (2, [(["b"], True), ([], False), (["a", "b"], False)])


@pytest.mark.full
def test_openstacksdk_stores_lists_and_reads_secrets(clients):
    program = """
manager = cloud.key_manager
made = [manager.create_secret(name="sdk", payload=f"p{n}", payload_content_type="text/plain") for n in range(12)]
print([len(list(manager.secrets(name="sdk", **more))) for more in ({}, {"limit": 5}, {"limit": 50})])
print(manager.get_secret(made[3].secret_id).payload)
box = manager.create_container(type="generic", secret_refs=[{"name": "a", "secret_ref": made[0].secret_ref}])
print(manager.get_container(box.container_id).secret_refs[0]["name"])
manager.delete_secret(made[0].secret_id, ignore_missing=False)
"""
    assert clients.python(program).splitlines() == ["[12, 12, 12]", "p3", "a"]


@pytest.mark.full
def test_project_cleanup_deletes_several_pages_and_respects_dates(cloud, clients):
    def after_cleanup(*filters):
        stock.openstack("project", "cleanup", "--auth-project", "--auto-approve", *filters)
        return [ok(user.get(f"{V1}/{kind}"))["total"] for kind in ("secrets", "containers")]

    user = cloud.new_user("tidy", "tidy", "member")
    stock = replace(clients, env=client_env(cloud, "tidy", "tidy"))
    paths = [store(user) for _ in range(35)]
    for path in paths[:12]:
        container(user, a=path)
    old = SecretRow.id.in_([path.rpartition("/")[2] for path in paths[12:]])
    cloud.store.write(lambda: SecretRow.update(created_at=1e9, updated_at=1.2e9).where(old).execute())
    assert after_cleanup(*(f"--skip-resource=key_manager.{kind}" for kind in ("secret", "container"))) == [35, 12]
    assert after_cleanup("--updated-before", "2005-01-01T00:00:00") == [35, 12]
    assert after_cleanup("--created-before", "2005-01-01T00:00:00") == [12, 12]
    assert after_cleanup() == [0, 0]
