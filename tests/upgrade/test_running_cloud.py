"""Upgrade a running cloud of each earlier release by following the manual, and use it while versions are mixed."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest
import requests

import nova0
from tests.upgrade.cloud import ASKED, Api, lost
from tests.upgrade.released_cloud import (
    ASKED_OF_PREVIEW,
    MALFORMED,
    ReleasedCloud,
    documented_commands,
    is_running,
    running,
)
from tests.upgrade.releases import PREVIEW, V0_1_0, V0_2_0, V0_3_0, V0_4_0, Release
from tests.waiting import wait_until

pytestmark = pytest.mark.once
UNKNOWN_TOPIC = re.compile(r"offers .?replica")  # The upgrade guide describes this warning of release 0.1.0.


@pytest.mark.covers("S080", "S092", "S212")
@pytest.mark.parametrize("release", [V0_1_0, V0_2_0, V0_3_0, V0_4_0], ids=lambda release: release.name)
def test_an_old_host_works_with_the_new_controller_until_it_is_upgraded(release: Release, tmp_path: Path) -> None:
    with running(release, tmp_path) as cloud:
        admin = cloud.user("admin")
        servers = [cloud.boot_on(admin, f"on-{host}", host) for host in ("lab1", "lab2")]
        before, old_host = cloud.told(), cloud.pids("lab2")
        known = complaints(cloud)

        upgrade(cloud, "lab1")
        cloud.wait_for_hosts()
        agents = cloud.agents("lab1")
        assert {node: (agent["status"], agent["version"], agent["protocol"]) for node, agent in agents.items()} == {
            "lab1/controller": ("up", nova0.__version__, 1),
            "lab1/host": ("up", nova0.__version__, 1),
            "lab2/host": ("up", release.version, 1),
        }
        use_host(cloud, admin, "lab2")
        assert cloud.pids("lab2") == old_host
        assert [one for one in complaints(cloud) - known if not (release is V0_1_0 and UNKNOWN_TOPIC.search(one))] == []
        if release is V0_1_0:
            assert "upgrade nova0 on lab2" in cloud.run("lab1", "standby", "add", "lab2").stderr

        upgrade(cloud, "lab2")
        verify_upgraded(cloud, admin, servers, before, ASKED)


@pytest.mark.covers("S080", "S092", "S212")
@pytest.mark.design("V5")
def test_a_host_of_1954956_is_incompatible_until_it_is_upgraded(tmp_path: Path) -> None:
    with running(PREVIEW, tmp_path) as cloud:
        admin = cloud.user("admin")
        servers = [cloud.boot_on(admin, f"on-{host}", host) for host in ("lab1", "lab2")]
        doomed = cloud.boot_on(admin, "doomed", "lab2")
        before = cloud.told(ASKED_OF_PREVIEW)
        [listed] = [answer["servers"] for answer in before.values() if "servers" in answer]
        listed[:] = [server for server in listed if server["id"] != doomed]
        [ports] = [answer["ports"] for answer in before.values() if "ports" in answer]
        ports[:] = [port for port in ports if port["device_id"] != doomed]

        upgrade(cloud, "lab1")
        remedy = "upgrade nova0 on lab2/host"
        agent = cloud.wait_for_agent("lab1", "lab2/host", "incompatible")
        assert remedy in agent["detail"] and agent["protocol"] == 2
        [service] = admin("GET", "/v2.1/os-services?host=lab2")["services"]
        assert service["state"] == "down" and remedy in service["disabled_reason"]
        rows = {row["name"]: row for row in json.loads(cloud.nova0("lab1", "ps", "--all", "--json"))}
        assert (rows["on-lab2"]["status"], rows["on-lab2"]["host_state"]) == ("ACTIVE", "incompatible")
        assert remedy in rows["on-lab2"]["host_troubles"][0] and rows["on-lab1"]["host_state"] == "up"
        wait_until(lambda: remedy in cloud.agents("lab2")["lab1/controller"]["detail"], "the old host names the remedy")
        assert remedy in str(admin("GET", "/nova0/v1/health-issues"))
        assert remedy in cloud.run("lab1", "doctor", "--fake", "--json").stdout
        assert 'nova0_health_issues{check="versions"} 1' in cloud.nova0("lab1", "metrics", "lab1/controller")

        # The incompatible host gets no work: a new server avoids it although it is told to avoid the other host.
        admin("DELETE", f"/v2.1/servers/{doomed}")
        cloud.boot(admin, "nowhere", status="ERROR", hints={"different_host": [servers[0]]})
        assert cloud.agents("lab2")["lab1/controller"]["status"] != "up"
        answer = requests.post(
            f"{cloud.url}/v2.1/servers/{servers[0]}/action",
            json={"os-migrateLive": {"host": None, "block_migration": "auto"}},
            headers={"X-Auth-Token": admin.token, "OpenStack-API-Version": "compute 2.25"},
            timeout=60,
        )
        assert answer.status_code == 409 and "until these hosts are upgraded: lab2" in answer.text

        upgrade(cloud, "lab2")
        cloud.gone(admin, doomed)
        verify_upgraded(cloud, admin, servers, before, ASKED_OF_PREVIEW)


def complaints(cloud: ReleasedCloud) -> set[str]:
    """Return the errors in the logs of both machines, and what their `nova0 doctor` warns about."""
    found = set()
    for machine in ("lab1", "lab2"):
        found |= {line for line in cloud.logs(machine).splitlines() if " ERROR " in line}
        findings = json.loads(cloud.run(machine, "doctor", "--json").stdout)
        # These checks are about the test machine, and their wording differs between the releases.
        findings = [one for one in findings if one["subject"] not in ("clock", "multicast")]
        found |= {f"{one['subject']}: {one['found']}" for one in findings if one["level"] != "ok"}
    return found


def upgrade(cloud: ReleasedCloud, machine: str) -> None:
    """Upgrade a machine, and verify that none of its old processes survives."""
    old = cloud.pids(machine)
    assert old.keys() == ({"up", "controller", "host"} if machine == "lab1" else {"up", "host"})
    assert all(map(is_running, old.values()))
    cloud.upgrade(machine)
    wait_until(lambda: not any(map(is_running, old.values())), f"the old processes of {machine} have ended")


def use_host(cloud: ReleasedCloud, admin: Api, host: str) -> None:
    """Create a server on a host, attach and detach a port and a volume, use its consoles, and delete it."""
    server = cloud.boot_on(admin, "mixed", host)
    path = f"/v2.1/servers/{server}"

    network = admin("GET", "/network/v2.0/networks?name=private")["networks"][0]["id"]
    port = admin("POST", "/network/v2.0/ports", {"port": {"network_id": network}})["port"]["id"]
    admin("POST", f"{path}/os-interface", {"interfaceAttachment": {"port_id": port}})
    wait_for(admin, f"/network/v2.0/ports/{port}", {"status": "ACTIVE", "binding:host_id": host})
    cloud.rested(admin, server, "ACTIVE")
    admin("DELETE", f"{path}/os-interface/{port}")
    wait_for(admin, f"/network/v2.0/ports/{port}", {"device_id": ""})
    cloud.rested(admin, server, "ACTIVE")

    volume = admin("POST", "/volume/v3/volumes", {"volume": {"size": 1}})["volume"]["id"]
    wait_for(admin, f"/volume/v3/volumes/{volume}", {"status": "available"})
    admin("POST", f"{path}/os-volume_attachments", {"volumeAttachment": {"volumeId": volume}})
    wait_for(admin, f"/volume/v3/volumes/{volume}", {"status": "in-use"})
    cloud.rested(admin, server, "ACTIVE")
    admin("DELETE", f"{path}/os-volume_attachments/{volume}")
    wait_for(admin, f"/volume/v3/volumes/{volume}", {"status": "available"})

    assert admin("POST", f"{path}/action", {"os-getConsoleOutput": {}})["output"]
    assert "echo me" in cloud.nova0("lab1", "console", server, stdin="echo me\r", OS_CLOUD="nova0-admin")

    guests = cloud.home / host / "fake-guests.json"
    assert server in guests.read_text()
    admin("DELETE", path)
    cloud.gone(admin, server)
    assert server not in guests.read_text()


def wait_for(api: Api, path: str, expected: dict[str, str]) -> None:
    """Wait until the resource at `path` has the expected values."""

    def resource() -> dict[str, Any]:
        [found] = api("GET", path).values()
        return found

    wait_until(lambda: expected.items() <= resource().items(), lambda: f"{expected}: {resource()}", interval_s=0.1)


def verify_upgraded(
    cloud: ReleasedCloud, admin: Api, servers: list[str], before: dict[str, Any], asked: Iterable[tuple[str, str]]
) -> None:
    """Verify that all nodes run the new version, that nothing was lost, and that the hosts control their old guests."""
    cloud.wait_for_hosts()
    agents, status = documented_commands("check", cloud.home)
    assert cloud.nova0("lab1", *agents).count(nova0.__version__) == 3

    def findings() -> list[dict[str, str]]:
        return json.loads(cloud.nova0("lab1", *status, "--json"))

    wait_until(lambda: all(finding["level"] == "ok" for finding in findings()), findings)
    assert lost(before, cloud.told(asked)) == []
    for server in servers:
        admin("POST", f"/v2.1/servers/{server}/action", {"os-stop": None})
        cloud.rested(admin, server, "SHUTOFF")
    for machine in ("lab1", "lab2"):
        logs = cloud.logs(machine)
        assert [text for text in (*MALFORMED, "cannot be read", "Traceback") if text in logs] == []
