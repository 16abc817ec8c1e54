"""The administrator's login is enough to see and repair what the other projects do."""

import json
import re
import time

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect

from tests import stores
from tests.waiting import wait_until

PHONE = {"viewport": {"width": 390, "height": 800}, "is_mobile": True}
SPF = '"v=spf1 ip4:192.0.2.0/24 ip4:198.51.100.0/24 include:mail.example.org -all"'


def project(cloud, name):
    return cloud.ask("GET", f"/identity/v3/projects?name={name}")["projects"][0]["id"]


def as_demo(tab, path, body):
    script = """async ([path, body]) => {
        const { send } = await import("/nova0/v1/page/api.js");
        return (await send("POST", path, { body })).json();
    }"""
    return tab.page.evaluate(script, [path, body])


def test_an_administrator_sees_a_failed_plan_and_switches_to_its_project(cloud, visit):
    demo, admin = visit("demo"), visit()
    cloud.ask("PUT", f"/nova0/v1/quotas/{project(cloud, 'demo')}", {"limits": {"snapshots": 0}})
    server = as_demo(demo, "v2.1/servers", {"server": cloud.boot_body("web")["server"] | {"networks": "none"}})
    volume = as_demo(demo, "volume/v3/volumes", {"volume": {"name": "appdata", "size": 1}})["volume"]["id"]
    demo.go("backups")
    demo.do("Add a backup plan", {"target": "Snapshots of the volume appdata"})
    expect(demo.main.locator(".problem")).to_contain_text("`nova0 quota demo snapshots=8`")
    expect(demo.main.locator(".offer")).to_have_count(0)

    # Plans run once a minute, so the test stores the result that the next run will have.
    run = {"volume_id": volume, "at": 0, "time": time.time(), "error": "SnapshotLimitExceeded: " + "no more " * 20}
    stores.sql(cloud.store, "UPDATE backup_plan SET runs = ?", json.dumps({volume: run}))
    admin.page.reload()
    failure = re.compile("Snapshots of the volume appdata.*demo.*SnapshotLimitExceeded", re.S)
    expect(admin.card("Backup plans")).to_contain_text(failure)
    admin.go("backups")
    expect(admin.main.locator("tbody")).to_contain_text(failure)
    phone = visit(**PHONE)
    phone.go("backups")
    assert phone.main.locator("td .error").bounding_box()["width"] > 280

    expect(admin.main.locator(".offer")).to_contain_text("The project admin has no servers")
    assert not Axe().run(admin.page).response["violations"]
    admin.click("Switch to demo")
    expect(admin.page.locator("header select")).to_have_value(project(cloud, "demo"))
    admin.go("quotas")
    expect(admin.main.locator(".offer")).to_have_count(0)
    admin.do("Edit", {"snapshots": ""})
    expect(demo.main.locator(".problem")).to_have_count(0)
    expect(admin.page.get_by_role("link", name="Hosts")).to_be_visible()
    cloud.ask("DELETE", f"/v2.1/servers/{server['server']['id']}")


@pytest.mark.full
def test_an_administrator_joins_the_project_that_has_the_servers(cloud, visit):
    demo = visit("demo")
    as_demo(demo, "v2.1/servers", {"server": cloud.boot_body("db")["server"] | {"networks": "none"}})
    [admin_id], [role] = (cloud.ask("GET", f"/identity/v3/{kind}?name=admin")[kind] for kind in ("users", "roles"))
    owner = {"name": "owner", "password": "long enough", "default_project_id": project(cloud, "admin")}
    user = cloud.ask("POST", "/identity/v3/users", {"user": owner})["user"]
    cloud.ask("PUT", f"/identity/v3/projects/{admin_id['default_project_id']}/users/{user['id']}/roles/{role['id']}")
    tab = visit(None).sign_in("owner", owner["password"])
    tab.click("Switch to demo")
    expect(tab.dialog).to_contain_text("gives you the admin role")
    tab.answer()
    expect(tab.page.locator("header select")).to_have_value(project(cloud, "demo"))
    tab.page.locator("header select").select_option(label="admin")
    tab.click("Do not show again")
    expect(tab.main.locator(".offer")).to_have_count(0)


def test_the_ratios_of_a_host_are_changed_and_reset(cloud, visit):
    def cpu():
        return cloud.ask("GET", "/nova0/v1/allocation-ratios")["allocation_ratios"][0]["cpu"]

    tab = visit()
    tab.go("hosts")
    tab.do("Allocation ratios", {"cpu": "12.5"}, tab.host("lab1"))
    assert cpu()["ratio"] == 12.5
    expect(tab.host("lab1")).to_contain_text(f"/ {cpu()['allocatable']}")
    tab.do("Allocation ratios", {"cpu": ""}, tab.host("lab1"))
    assert not cpu()["is_overridden"]


def test_a_phone_shows_the_whole_value_of_a_record(cloud, visit):
    zone = cloud.ask("POST", "/dns/v2/zones", {"name": "lab.example.", "email": "a@lab.example"})["id"]
    cloud.ask("POST", f"/dns/v2/zones/{zone}/recordsets", {"name": "lab.example.", "type": "TXT", "records": [SPF]})
    tab = visit(**PHONE)
    tab.go(f"dns/{zone}")
    cell = tab.main.get_by_role("cell", name=SPF)
    wait_until(lambda: cell.evaluate("(one) => one.clientWidth > 300 && one.scrollWidth <= one.clientWidth"), "it fits")
