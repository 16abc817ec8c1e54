"""The plans for the whole cloud and a server's restore points, in Chromium."""

import re
import shutil
import tempfile
from pathlib import Path

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect

from tests.ui.test_home_lab import create_share
from tests.ui.test_owner import PHONE
from tests.waiting import wait_until


def test_an_administrator_runs_the_plan_and_gets_a_server_back(cloud, visit, tmp_path):
    server, tab = cloud.running("web"), visit()
    expect(tab.card("Backup plans")).to_contain_text("No plan protects these servers: web")
    cloud.controller.run("backup-plan", "add", "--all", "--to", tmp_path / "nas", "--test-every", "0")
    expect(tab.card("Backup plans")).not_to_contain_text("No plan protects")
    tab.go("backups")
    tab.click("Back up now", plan := tab.card("The whole cloud"))
    expect(plan).to_contain_text("the controller, 1 server, 0 volumes")
    expect(plan).to_contain_text("All backups of the last 48 hours, and the last scheduled one")
    expect(plan).not_to_contain_text("Backups from before the plan")
    tab.click("Test now", plan)
    expect(plan).to_contain_text(re.compile("Not fully tested.*0 passed, 0 failed, 1 not tested", re.S))
    assert not Axe().run(tab.page).response["violations"]

    tab.go(f"servers/{server}/backups")
    expect(tab.card("Restore points")).to_contain_text(re.compile(f"{tmp_path}/nas.*Not tested", re.S))
    phone = visit(**PHONE)
    for screen in ("backups", f"servers/{server}/backups", "alerts"):
        phone.go(screen)
        assert phone.page.evaluate("document.documentElement.scrollWidth <= innerWidth"), screen
    tab.do("Restore as a copy", {"name": "web2"})
    expect(tab.card("Recent restores")).to_contain_text(re.compile("No errors.*as web2", re.S))
    cloud.ask("DELETE", f"/v2.1/servers/{server}")
    tab.go("backups")
    tab.do("Restore", within=tab.card("Deleted servers"))
    wait_until(lambda: {one["name"] for one in cloud.ask("GET", "/v2.1/servers")["servers"]} == {"web", "web2"})
    expect(tab.card("Deleted servers")).to_have_count(0)


def test_a_projects_plan_says_that_a_backup_replaces_the_oldest_before_it_runs(cloud, visit):
    def runs():
        return cloud.ask("GET", f"/nova0/v1/backup-plans/{plan['id']}")["backup_plan"]["last_runs"]

    wanted = {"server_id": cloud.running("wiki"), "period": "weekly", "rotation": 1, "time": "03:00"}
    plan, tab = cloud.ask("POST", "/nova0/v1/backup-plans", {"backup_plan": wanted})["backup_plan"], visit()
    tab.go("backups")
    tab.click("Back up now", tab.row("wiki"))
    expect(tab.dialog).to_contain_text(re.compile("keeps 1 of the backups.*replaces the oldest"))
    assert runs() == []
    tab.answer()
    wait_until(runs)


@pytest.mark.root
def test_a_share_is_marked_and_a_file_is_downloaded_from_its_backup(cloud, visit, tmp_path):
    server, tab = cloud.running("notes"), visit()
    share = Path(tempfile.mkdtemp(dir="/srv"))
    try:
        (share / "photos").mkdir()
        (share / "photos/<b>one.jpg").write_text("picture")
        create_share(cloud, "album", share)
        tab.go("shares")
        tab.click("Include in backups", tab.row("album"))
        expect(tab.row("album")).to_contain_text("Included")
        plan = cloud.controller.json("backup-plan", "add", "--all", "--to", str(tmp_path / "usb"), "--test-every", "0")
        started = cloud.ask(
            "POST", f"/nova0/v1/cloud-backup-plans/{plan['id']}/run", {"backup_job": {"kind": "backup"}}
        )
        job = f"/nova0/v1/backup-jobs/{started['backup_job']['id']}"
        wait_until(lambda: cloud.ask("GET", job)["backup_job"]["finished_at"], timeout_s=120)
    finally:
        shutil.rmtree(share)
    tab.click("Restore points", tab.row("album"))
    tab.click("Files", tab.row("album"))
    expect(tab.page.locator("p.about")).to_contain_text("album, ")
    tab.page.get_by_role("link", name="photos").click()
    with tab.page.expect_download() as saved:
        tab.click("Download", tab.row("<b>one.jpg"))
    assert Path(saved.value.path()).read_text() == "picture" and not Axe().run(tab.page).response["violations"]
    tab.go(f"servers/{server}")
    expect(tab.card("Backups")).to_contain_text("Restore points: ")
    expect(tab.card("Backups")).not_to_contain_text("No backups yet")
