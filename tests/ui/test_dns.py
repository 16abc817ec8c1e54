"""The DNS screen and the names on the LAN, in Chromium."""

import pytest
from playwright.sync_api import expect

from tests.ui.test_balancers import reader_of

ZONES = "/dns/v2/zones"


def test_a_zone_and_its_records_are_created_changed_and_deleted(cloud, visit):
    tab = visit()
    tab.go("dns")
    tab.do("Create a zone", {"name": "Lab.home.arpa"})
    tab.click("Add a record")
    tab.answer({"name": "www", "records": "192.0.2"})
    expect(tab.dialog).to_contain_text("not a valid A record")
    tab.answer({"records": "192.0.2.1\n192.0.2.2\n"})
    expect(tab.row("www")).to_contain_text("Published")
    tab.do("Add a record", {"name": "note.lab.home.arpa", "type": "TXT", "records": f'"<b>{"x" * 240}</b>"'})
    expect(tab.row("note")).to_contain_text("<b>")
    expect(tab.row("SOA").get_by_role("button")).to_have_count(0)
    [zone] = cloud.ask("GET", ZONES)["zones"]
    expect(tab.card("Details")).to_contain_text(cloud.ask("GET", f"{ZONES}/{zone['id']}/nameservers")["addresses"][0])

    reader = reader_of(cloud, visit, zone["project_id"])
    for screen in ("dns", f"dns/{zone['id']}"):
        reader.go(screen)
        expect(reader.main.locator("table")).to_contain_text("Published")
        expect(reader.main.locator("button:not(th button), .menu")).to_have_count(0)
    tab.do("Edit", {"records": "192.0.2.3"}, within=tab.row("www"))
    tab.do("Edit the zone", {"ttl": "77"})
    expect(reader.row("www").get_by_role("cell")).to_have_text(["www", "A", "192.0.2.3", "77", "Published"])
    with tab.page.expect_download() as download:
        tab.click("Export")
    assert "192.0.2.3" in download.value.path().read_text()
    failed = zone | {"status": "ERROR", "fault": "The disk is full."}
    reader.page.route(f"**{ZONES}/{zone['id']}", lambda route: route.fulfill(json=failed))
    tab.do("Delete", within=tab.row("www"))
    expect(reader.row("www")).to_have_count(0)
    expect(reader.main.get_by_role("alert")).to_have_text(failed["fault"])
    tab.do("Delete the zone")
    expect(tab.main).to_contain_text("No DNS zones yet.")


@pytest.mark.full
def test_a_full_name_is_recognized_in_a_zone_with_capital_letters(cloud, visit):
    zone = cloud.ask("POST", ZONES, {"name": "HomeLab.example.", "email": "hostmaster@example.org"})
    tab = visit()
    tab.go(f"dns/{zone['id']}")
    tab.do("Add a record", {"name": "www.HomeLab.example", "records": "192.0.2.1"})
    expect(tab.row("www").get_by_role("cell").first).to_have_text("www")
    tab.click("Add a record")
    tab.answer({"name": "db", "type": "TXT", "records": "“word”"})
    expect(tab.dialog).to_contain_text("typographic quotes")
    tab.answer({"type": "CNAME", "records": "192.0.2.1."})
    expect(tab.page.locator(".toasts")).to_contain_text("not a full host name")
    tab.do("Delete the zone")


@pytest.mark.full
def test_an_import_shows_its_error_its_warning_and_ten_thousand_records(visit):
    def upload(text):
        file = {"name": "big.zone", "mimeType": "text/plain", "buffer": text.encode()}
        tab.dialog.locator("[name=file]").set_input_files(file)
        tab.answer({"name": "big.example"})

    tab = visit()
    tab.go("dns")
    tab.click("Import a zone file")
    upload("a 60 A 192.0.2.1\nb 60 A wrong\n")
    expect(tab.dialog).to_contain_text("line 2", ignore_case=True)
    upload("h0 30 A 192.0.2.2\n" + "".join(f"h{number} 60 A 192.0.2.1\n" for number in range(10_000)))
    expect(tab.main).to_contain_text("10002 of 10002", timeout=120_000)
    expect(tab.page.locator(".toasts")).to_contain_text("Warning:")
    assert tab.main.get_by_role("row").count() < 100
    tab.main.get_by_role("searchbox").fill("h9999")
    expect(tab.row("h9999")).to_be_visible()
    tab.do("Delete the zone")


@pytest.mark.full
def test_a_server_shows_its_name_on_the_lan(cloud, visit):
    cloud.ask("POST", "/nova0/v1/lan", {"lan": {"first": "192.0.2.200", "last": "192.0.2.209", "cidr": "192.0.2.0/24"}})
    tab = visit()
    tab.go(f"servers/{cloud.running('wiki')}")
    tab.do("Connect to the LAN")
    expect(tab.card("Connect")).to_contain_text("wiki.local")
