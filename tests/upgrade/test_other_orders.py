"""Upgrade in ways that differ from the documented order: hosts first, without a supervisor, and with a rollback."""

from __future__ import annotations

import os
import signal
import tarfile
from pathlib import Path

import pytest

import nova0
from tests.upgrade.released_cloud import MALFORMED, is_running, running
from tests.upgrade.releases import PREVIEW, V0_1_0
from tests.waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.once]


@pytest.mark.covers("S092")
def test_a_new_host_works_with_a_controller_of_0_1_0(tmp_path: Path) -> None:
    with running(V0_1_0, tmp_path) as cloud:
        admin = cloud.user("admin")
        old = cloud.boot_on(admin, "old", "lab2")
        cloud.environments["lab2"].install(None)
        assert "with another version" in cloud.nova0("lab2", "up", "--daemon")
        cloud.upgrade("lab2")
        assert cloud.wait_for_agent("lab1", "lab2/host", "up")["version"] == nova0.__version__
        cloud.boot_on(admin, "new", "lab2")
        admin("DELETE", f"/v2.1/servers/{old}")
        cloud.gone(admin, old)


@pytest.mark.covers("S092")
@pytest.mark.design("V5")
def test_a_new_host_waits_for_a_controller_of_1954956_to_be_upgraded(tmp_path: Path) -> None:
    with running(PREVIEW, tmp_path) as cloud:
        admin = cloud.user("admin")
        server = cloud.boot_on(admin, "old", "lab2")
        cloud.upgrade("lab2")

        remedy = "upgrade nova0 on lab1/controller"
        assert remedy in cloud.wait_for_agent("lab2", "lab1/controller", "incompatible")["detail"]
        wait_until(
            lambda: "upgrade nova0 on lab1/" in cloud.agents("lab1")["lab2/host"]["detail"], "the old side knows"
        )
        assert cloud.agents("lab1")["lab2/host"]["status"] != "up"
        assert admin("GET", "/v2.1/os-services?host=lab2")["services"][0]["state"] == "down"

        cloud.pythons["lab3"] = cloud.pythons["lab2"]
        token = cloud.nova0("lab1", "token").split()[-1]
        refused = cloud.run("lab3", "join", "-", "--fake", "--daemon", "--host", "lab3", stdin=token)
        assert refused.returncode == 1 and remedy in refused.stderr

        cloud.upgrade("lab1")
        cloud.wait_for_hosts()
        admin("POST", f"/v2.1/servers/{server}/action", {"os-stop": None})
        cloud.rested(admin, server, "SHUTOFF")
        assert [text for text in MALFORMED if text in cloud.logs("lab1") + cloud.logs("lab2")] == []


def test_commands_notice_running_processes_of_1954956(tmp_path: Path) -> None:
    with running(PREVIEW, tmp_path) as cloud:
        old = cloud.pids("lab1")
        cloud.environments["lab1"].install(None)
        assert "with another version" in cloud.nova0("lab1", "up", "--daemon")
        assert "an earlier release runs here" in cloud.nova0("lab1", "status", "--json")

        os.kill(old["up"], signal.SIGKILL)
        wait_until(lambda: not is_running(old["up"]), "the supervisor has ended")
        for words in (("manage", "db", "sync"), ("agent", "run", "controller")):
            refused = cloud.run("lab1", *words)
            assert refused.returncode and f"is already running (pid {old['controller']})" in refused.stderr
        assert cloud.pids("lab1") == old

        assert "nova0 is stopped" in cloud.nova0("lab1", "down")
        wait_until(lambda: not any(map(is_running, old.values())), "the old processes have ended")


def test_the_backup_allows_a_rollback_to_1954956(tmp_path: Path) -> None:
    with running(PREVIEW, tmp_path) as cloud:
        admin = cloud.user("admin")
        servers = [cloud.boot_on(admin, f"on-{host}", host) for host in ("lab1", "lab2")]
        cloud.upgrade("lab1")

        cloud.nova0("lab1", "down")
        cloud.environments["lab1"].install(PREVIEW)
        for path in (cloud.home / "lab1").glob("store.sqlite*"):
            path.unlink()
        with tarfile.open(cloud.home / "nova0-before-upgrade.tar") as backup:
            for name in ("store.sqlite", "role.json", "mesh/tokens.json"):
                file = backup.extractfile(name)
                assert file is not None
                (cloud.home / "lab1" / name).write_bytes(file.read())
        cloud.nova0("lab1", "up", "--daemon")
        cloud.wait_for_hosts()
        cloud.nova0("lab1", "adopt")

        for server in servers:
            admin("POST", f"/v2.1/servers/{server}/action", {"os-stop": None})
            cloud.rested(admin, server, "SHUTOFF")
