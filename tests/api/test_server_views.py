"""Tests that a response about servers is current, and depends on who asks."""

import pytest

from tests import stores

pytestmark = pytest.mark.once


@pytest.fixture(scope="module")
def server(compute):
    return compute.boot("shown")


@pytest.mark.parametrize("path", ["", "/detail", "/{}"])
def test_a_commit_of_another_connection_is_shown_at_once(cloud, server, path):
    path = "/v2.1/servers" + path.format(server)
    for name in ("first-name", "second-name"):
        stores.sql(cloud.store.path, "UPDATE instance SET name = ? WHERE uuid = ?", name, server)
        assert all(name in cloud.demo.get(path).text for _ in range(2))


def test_projects_roles_versions_and_queries_share_no_response(cloud, server):
    stranger, admin, path = cloud.stranger, cloud.as_user("admin", "demo"), f"/v2.1/servers/{server}"
    for _ in range(2):
        assert "OS-EXT-SRV-ATTR:host" in admin.get(path).json()["server"]
        assert "OS-EXT-SRV-ATTR:host" not in cloud.demo.get(path).json()["server"]
        assert "tags" in cloud.demo.get(path, version="2.26").json()["server"]
        assert stranger.get(path).status_code == 404
        assert cloud.demo.get("/v2.1/servers").json()["servers"]
        assert not cloud.demo.get("/v2.1/servers?name=absent").json()["servers"]
        assert not stranger.get("/v2.1/servers").json()["servers"]


def test_the_state_of_a_host_is_shown_without_a_commit(cloud, server, monkeypatch):
    def shown(http):
        return http.get(f"/v2.1/servers/{server}", version="2.16").json()["server"]

    first = shown(cloud.admin)
    assert (shown(cloud.demo)["status"], first["host_status"]) == ("ACTIVE", "UP")
    monkeypatch.setattr(cloud.services.hosts, "is_alive", lambda host: False)
    assert shown(cloud.admin)["host_status"] == "DOWN"
    monkeypatch.setattr(cloud.services.hosts, "evicted", lambda: {first["OS-EXT-SRV-ATTR:host"]: ("evicted", 0.0)})
    assert shown(cloud.demo)["status"] == "UNKNOWN"
