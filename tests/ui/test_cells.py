"""The web UI shows the cell of a server, and the state of each link."""

import pytest
from playwright.sync_api import expect

from tests.machine import Machine
from tests.ports import free_port

pytestmark = pytest.mark.once


def test_a_server_shows_its_cell_and_a_failed_link(cloud, visit, tmp_path):
    east = Machine(tmp_path / "east")
    try:
        east.run("up", "--fake", "--daemon", "--public", "127.0.0.1", "--port", str(free_port()))
        cloud.ask("POST", "/nova0/v1/cells", {"cell": {"name": "east", "token": east.json("cell", "token")["token"]}})
        server = cloud.boot_body("far")["server"] | {"availability_zone": "east", "networks": "auto"}
        id = cloud.ask("POST", "/v2.1/servers", {"server": server})["server"]["id"]
        assert cloud.rested(id)["status"] == "ACTIVE"
        tab = visit()
        tab.go("servers")
        expect(tab.main.get_by_role("row").filter(has_text="far")).to_contain_text("east")
        tab.go(f"servers/{id}")
        expect(tab.main).to_contain_text("in the region east")
        tab.go("overview")
        expect(tab.main).to_contain_text("Link up")
        east.run("cell", "revoke")
        expect(tab.main).to_contain_text("Link down", timeout=30_000)
        tab.go(f"servers/{id}")
        expect(tab.main).to_contain_text("Cell east is unreachable")
    finally:
        east.remove()
