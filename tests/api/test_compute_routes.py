"""Verifies the manual's list of unsupported Compute routes, and the routes that only old clients use."""

import re
from pathlib import Path

import pytest

from nova0.controller.api import compute as compute_api
from nova0.controller.api import unimplemented
from nova0.controller.api.resource import routes_of
from tests.waiting import wait_until

pytestmark = pytest.mark.covers("S063", "S074")
PAGE = Path(__file__).parents[2] / "docs/reference/api-differences.md"


def documented():
    """Return the method and the path of each route in the manual's table."""
    section = PAGE.read_text().partition("### Routes that answer 501")[2].partition("\n#")[0]
    return set(re.findall(r"^\| `([A-Z]+) (/\S+)` \| \S.+ \|$", section, re.MULTILINE))


def test_the_manual_lists_exactly_the_routes_that_answer_501(cloud, compute):
    """A handler that always refuses has the return type NoReturn. This test calls each of them."""
    values = {"<server_id>": compute.boot("web"), "<name>": "lab1"}
    calls = [("GET", f"/{name}", None, "2.1") for name in unimplemented.collections("compute")]
    for route in routes_of(compute_api):
        if route.function.__annotations__.get("return") == "NoReturn":
            body = {route.action: None} if route.action else {"status": "enable"}
            calls.append((route.method, route.path, None if route.method == "GET" else body, str(route.since)))
            assert 501 not in route.also or (route.method, route.path) in documented()
    refused = set()
    for method, path, body, version in calls:
        filled = re.sub("<[^>]+>", lambda name: values.get(name[0], "1"), path)
        answer = cloud.admin(method, f"/v2.1{filled}", json=body, version=version)
        if answer.status_code == 501:
            assert "nova0 does not support" in answer.text
            refused.add((method, path))
    assert refused == documented() != set()


@pytest.mark.parametrize("root", ["/v2", "/v2.1"])
def test_volumes_boot_is_an_alias_of_servers(cloud, compute, root):
    server, alias = compute.boot("web"), f"{root}/os-volumes_boot"

    def agree():  # A report of the host can change a server between two requests.
        paths = ("", "/detail", f"/{server}")
        return all(cloud.demo.get(alias + one).json() == cloud.demo.get(f"{root}/servers{one}").json() for one in paths)

    wait_until(agree, "the alias shows the same servers")
    assert cloud.demo.put(f"{alias}/{server}", {"server": {"name": "new"}}).json()["server"]["name"] == "new"
    assert cloud.demo.post(f"{alias}/{server}/action", {"os-resetState": {"state": "error"}}).status_code == 403
    assert cloud.demo.post(f"{alias}/{server}/action", {"os-stop": None}).status_code == 202
    compute.wait(server, "SHUTOFF")
    assert cloud.demo.get(f"{alias}/{server}/metadata").status_code == 404
    for version, status in (("2.102", 200), ("2.103", 404)):
        assert cloud.demo.get(f"/v2.1/os-volumes_boot/{server}", version=version).status_code == status
    assert cloud.demo.delete(f"{alias}/{server}").status_code == 204


def test_adding_a_network_to_a_project_is_gone(cloud):
    assert cloud.admin.post("/v2.1/os-networks/add", {"id": "1"}).status_code == 410
