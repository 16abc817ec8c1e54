"""Servers, users and projects that expire, and the files that a client downloads."""

from __future__ import annotations

import subprocess
import time

import pytest
import yaml
from served import login

from nova0.controller.auth.expiry import EXPIRES_AT, written
from nova0.controller.compute.expiry import servers as expired_servers
from nova0.controller.db.operation_tables import FactRow

DAY_S = 86_400


def in_s(seconds: float) -> dict[str, str]:
    return {EXPIRES_AT: written(time.time() + seconds)}


def believe(cloud, seconds: float) -> None:
    """The slow clock has seen time pass until so long from now."""
    cloud.store.write(lambda: FactRow.put(name="ageing_clock", value=time.time() + seconds))


def status(http, uuid: str) -> str:
    answer = http.get(f"/v2.1/servers/{uuid}")
    return answer.json()["server"]["status"] if answer.ok else "gone"


def look(cloud, compute) -> None:
    cloud.conductor.end_expired_servers()
    compute.rest()


def test_a_server_is_stopped_at_its_time_and_deleted_later_but_not_by_a_wrong_clock(cloud, compute, monkeypatch):
    due, locked, prolonged = (compute.boot(name, metadata=in_s(-1)) for name in ("due", "locked", "prolonged"))
    later, plain = compute.boot("later", metadata=in_s(1000 * DAY_S)), compute.boot("plain")
    compute.act(locked, "lock")

    def states():
        look(cloud, compute)
        return [status(cloud.demo, uuid) for uuid in (due, locked, prolonged, later, plain)]

    believe(cloud, 0)
    assert states() == ["SHUTOFF"] * 3 + ["ACTIVE"] * 2
    assert cloud.demo.delete(f"/v2.1/servers/{prolonged}/metadata/{EXPIRES_AT}").status_code == 204
    compute.act(prolonged, "os-start")
    compute.wait(prolonged, "ACTIVE")
    for module in ("nova0.controller.compute.expiry.servers", "nova0.controller.db.slow_clock"):
        monkeypatch.setattr(f"{module}.now", lambda: time.time() + 365 * DAY_S)
    assert states() == ["SHUTOFF"] * 2 + ["ACTIVE"] * 3
    believe(cloud, expired_servers.CONF.delete_expired_after + 1)
    assert states() == ["gone", "SHUTOFF"] + ["ACTIVE"] * 3


@pytest.mark.parametrize("value", ["tomorrow", "2999-1-1T00:00:00Z", "2999-02-30T00:00:00Z", "2020-01-01T00:00:00Z"])
def test_what_is_no_time_or_has_passed_is_refused_wherever_properties_are_set(cloud, compute, value):
    uuid, metadata = compute.boot("odd"), {EXPIRES_AT: value}
    body = compute.body("no", metadata=metadata)
    for answer in (
        cloud.demo.post("/v2.1/servers", body, version="2.37"),
        cloud.demo.post(f"/v2.1/servers/{uuid}/metadata", {"metadata": metadata}),
        compute.act(uuid, "rebuild", {"imageRef": body["server"]["imageRef"], "metadata": metadata}),
    ):
        assert answer.status_code == 400 and EXPIRES_AT in answer.text
    cloud.demo.delete(f"/v2.1/servers/{uuid}")


@pytest.mark.parametrize("kind", ["user", "project"])
def test_an_expired_account_is_told_so_and_gets_all_back_with_more_time(cloud, compute, kind):
    name = f"student-{kind}"
    student = cloud.new_user(name, name, "member")
    uuid, rescued = compute.boot("work", student), compute.boot("hiding", student)
    compute.act(rescued, "rescue", {}, student)
    compute.wait(rescued, "RESCUE", student)
    path = f"/identity/v3/{kind}s/{getattr(student, f'{kind}_id')}"
    assert cloud.admin.patch(path, {kind: {EXPIRES_AT: 5}}).status_code == 400
    assert cloud.admin.patch(path, {kind: in_s(-1)}).status_code == 200
    assert student.get("/v2.1/servers").status_code == 401
    refused = cloud.nobody.post("/identity/v3/auth/tokens", login(name, name))
    assert refused.status_code == 401 and f"The {kind} {name} expired at" in refused.text
    assert "expired" not in cloud.nobody.post("/identity/v3/auth/tokens", login(name, name, "wrong")).text
    for _ in range(2):
        look(cloud, compute)
    assert cloud.admin.patch(path, {kind: {EXPIRES_AT: None}}).status_code == 200
    assert {status(student, uuid), status(student, rescued)} == (
        {"SHUTOFF"} if kind == "project" else {"ACTIVE", "RESCUE"}
    )


def test_threat_a_manager_gives_itself_no_more_time_and_an_administrator_does_not_lock_itself_out(cloud):
    manager = cloud.new_user("tutor", "tutor", "member")
    [role] = cloud.admin.get("/identity/v3/roles?name=manager").json()["roles"]
    cloud.admin.put(f"/identity/v3/domains/default/users/{manager.user_id}/roles/{role['id']}")
    body = login("tutor", None)
    body["auth"]["scope"] = {"domain": {"id": "default"}}
    token = {"X-Auth-Token": cloud.nobody.post("/identity/v3/auth/tokens", body).headers["X-Subject-Token"]}
    for kind in ("user", "project"):
        path = f"/identity/v3/{kind}s/{getattr(manager, f'{kind}_id')}"
        cloud.admin.patch(path, {kind: in_s(DAY_S)})
        assert cloud.nobody.patch(path, {kind: {"description": "may"}}, headers=token).status_code == 200
        assert cloud.nobody.patch(path, {kind: {EXPIRES_AT: None}}, headers=token).status_code == 403
        own = f"/identity/v3/{kind}s/{getattr(cloud.admin, f'{kind}_id')}"
        assert "lock you out" in cloud.admin.patch(own, {kind: in_s(-1)}).text


def test_threat_a_name_in_a_link_runs_nothing_in_the_shell_that_sources_openrc(cloud, tmp_path):
    name = "a'; touch owned; $(touch owned) `touch owned` \\"
    (tmp_path / "openrc").write_bytes(cloud.nobody.get("/nova0/v1/client/openrc", params={"user": name}).content)
    printed = subprocess.run(
        ["/bin/sh", "-c", '. ./openrc; printf %s "$OS_USERNAME|$OS_PASSWORD|$OS_TOKEN|$OS_AUTH_URL"'],
        input=" se\\cret\n", env={"OS_TOKEN": "old"}, cwd=tmp_path, capture_output=True, text=True, check=True,
    ).stdout  # fmt: skip
    assert printed == f"{name}| se\\cret||{cloud.url}/identity/v3" and not (tmp_path / "owned").exists()
    clouds = yaml.safe_load(cloud.nobody.get("/nova0/v1/client/clouds.yaml", params={"user": name}).content)
    assert clouds["clouds"]["nova0"]["auth"]["username"] == name
    for query, words in (("", "user is required"), ("?user=a%0Ab", "user contains an invalid character")):
        assert words in cloud.nobody.get(f"/nova0/v1/client/openrc{query}").json()["badRequest"]["message"]
    assert cloud.nobody.get("/nova0/v1/client/ca.pem").status_code == 404
