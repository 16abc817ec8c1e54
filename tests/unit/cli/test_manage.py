"""`nova0 manage` with the API stopped: what it wrote is there when the cloud is up again."""

from __future__ import annotations

import pytest
import requests

from tests import stores
from tests.api.served import login
from tests.unit.cli.test_up import box as box  # a fixture


@pytest.mark.covers("S015")
@pytest.mark.full
def test_the_store_is_managed_with_the_api_stopped(box):
    one = box("lab1")
    one.up()
    assert "stop it with `nova0 down`" in one.run("manage", "service", "disable", "lab1", code=1).stderr
    one.run("down")
    assert len(set(one.json("manage", "db", "sync").values())) == 1
    one.run("manage", "project", "create", "class")
    [alice] = one.json("manage", "user", "create", "alice", "--project", "class")
    one.run("manage", "flavor", "create", "big", "--ram", "4096")
    assert "instances" in one.run("manage", "quota", "class", "instances=many", "volumes=1", code=1).stderr
    quota = {row["name"]: row["limit"] for row in one.json("manage", "quota", "class", "instances=3", "gigabytes=7")}
    assert (quota["instances"], quota["gigabytes"], quota["volumes"]) == (3, 7, 10)
    assert "NAME is missing" in one.run("manage", "network", "delete", code=2).stderr
    network = ("manage", "network", "create", "lab", "--project", "class", "--cidr")
    assert "cidr" in one.run(*network, "no range", code=1).stderr
    one.run(*network, "10.20.0.0/24")
    assert "still has 1 networks" in one.run("manage", "project", "delete", "class", "--yes", code=1).stderr
    assert one.json("manage", "service", "disable", "lab1")[0]["status"] == "disabled"
    for damage in ("UPDATE host SET vcpus_used = 7", "UPDATE \"user\" SET enabled = FALSE WHERE name = 'admin'"):
        stores.sql(one.state / "store.sqlite", damage)
    for action, code in (("audit", 3), ("heal", 0)):
        assert "vcpus_used" in one.run("manage", "placement", action, code=code).stdout
    assert one.json("manage", "user", "reset", "admin")[0]["password"] is None
    locked = "UPDATE \"user\" SET failed_log_ins = 9, options = ? WHERE name = 'alice'"
    stores.sql(one.state / "store.sqlite", locked, '{"multi_factor_auth_rules": [["password", "totp"]]}')
    [alice] = one.json("manage", "user", "reset", "alice")  # logs in below, by that password alone
    assert not stores.sql(one.state / "store.sqlite", 'SELECT name FROM "user" WHERE failed_log_ins > 0')
    one.run("manage", "user", "create", "bob")
    assert "--yes" in one.run("manage", "user", "delete", "bob", code=2).stderr
    one.run("manage", "user", "delete", "bob", "--yes")
    assert "bob" not in [user["name"] for user in one.json("manage", "user", "list")]

    one.up()
    url = f"http://127.0.0.1:{one.port}"
    answer = requests.post(
        f"{url}/identity/v3/auth/tokens", json=login("alice", "class", alice["password"]), timeout=60
    )

    def get(path):
        return requests.get(url + path, headers={"X-Auth-Token": answer.headers["X-Subject-Token"]}, timeout=60).json()

    assert get("/v2.1/limits")["limits"]["absolute"]["maxTotalInstances"] == 3
    assert "big" in str(get("/v2.1/flavors")) and get("/network/v2.0/subnets")["subnets"][0]["cidr"] == "10.20.0.0/24"
    assert "ComputeFilter left 0" in one.run("launch", "tiny", code=1).stderr
    one.run("undrain", "lab1", OS_CLOUD="nova0-admin")
