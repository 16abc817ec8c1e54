"""Locks, tags, descriptions and resizes need no other client, and long names hide no button."""

import pytest
from playwright.sync_api import expect

from tests.waiting import wait_until


@pytest.fixture(scope="module")
def server(cloud) -> str:
    return cloud.running("db")


def test_a_member_locks_tags_and_describes_a_server_and_a_reader_only_sees_it(cloud, server, visit):
    tab = visit()
    tab.go(f"servers/{server}")
    tab.do("Edit the description", {"description": "The <b>wiki's</b> database"})
    tab.click("Edit the tags")
    tab.answer({"tags": "a/b"})
    expect(tab.dialog.get_by_role("alert")).to_be_visible()
    tab.click("Cancel", tab.dialog)
    tab.do("Edit the tags", {"tags": "nightly, 生产 db,, nightly"})
    tab.do("Lock", {"locked_reason": "exam week"})
    expect(tab.card("Details")).to_contain_text("exam week")
    shown = cloud.session.get(f"{cloud.url}/v2.1/servers/{server}", headers={"OpenStack-API-Version": "compute 2.73"})
    assert sorted(shown.json()["server"]["tags"]) == ["nightly", "生产 db"]

    [role] = cloud.ask("GET", "/identity/v3/roles?name=reader")["roles"]
    user = cloud.ask("POST", "/identity/v3/users", {"user": {"name": "guest", "password": "long enough"}})["user"]
    cloud.ask("PUT", f"/identity/v3/projects/{cloud.server(server)['tenant_id']}/users/{user['id']}/roles/{role['id']}")
    reader = visit(None).sign_in("guest", "long enough")
    reader.go(f"servers/{server}")
    for text in ("The <b>wiki's</b> database", "nightly", "exam week"):
        expect(reader.card("Details")).to_contain_text(text)
    expect(reader.main.locator("> .heading button")).to_have_count(0)

    tab.click("Delete")
    expect(tab.page.get_by_text("Unlock db first.")).to_be_visible()
    tab.click("Unlock")
    expect(tab.card("Details")).not_to_contain_text("Locked")
    tab.do("Edit the description", {"description": ""})
    tab.do("Edit the tags", {"tags": ""})
    tab.do("Lock")
    expect(tab.card("Details")).to_contain_text("Locked")
    for label in ("Description", "Tags"):
        expect(tab.card("Details")).not_to_contain_text(label)
    tab.click("Unlock")
    expect(tab.card("Details")).not_to_contain_text("Locked")


def test_the_controller_confirms_a_resize_after_the_tab_has_closed(cloud, server, visit):
    tab = visit()
    tab.go(f"servers/{server}")
    tab.click("Resize")
    tab.dialog.get_by_label("Confirm at once").check()
    tab.answer({"vcpus": "2"})
    expect(tab.dialog).to_have_count(0)
    tab.page.close()

    def statuses() -> list[str]:
        return [one["status"] for one in cloud.ask("GET", "/v2.1/os-migrations")["migrations"]]

    wait_until(lambda: statuses() == ["confirmed"], "the resize is confirmed")
    assert cloud.rested(server)["status"] == "ACTIVE"


@pytest.mark.parametrize("width", [1400, 1280, 900])
def test_a_long_name_leaves_the_buttons_of_a_table_visible(cloud, visit, width):
    name = f"registry.example.org/home-lab/a-rather-long-application-name:{width}"
    cloud.ask("POST", "/image/v2/images", {"name": name, "disk_format": "qcow2", "container_format": "bare"})
    cloud.ask("POST", "/volume/v3/volumes", {"volume": {"name": name, "size": 1}})
    tab = visit(viewport={"width": width, "height": 900})
    for screen in ("images", "volumes"):
        tab.go(screen)
        table = tab.main.locator(".table").first
        expect(table).to_contain_text(name)
        box, buttons = table.bounding_box(), table.locator("td.actions .buttons").first.bounding_box()
        assert buttons["x"] + buttons["width"] <= box["x"] + box["width"], screen
        assert width < 1280 or table.evaluate("(one) => one.scrollWidth <= one.clientWidth"), screen
