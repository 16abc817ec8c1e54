"""The Alerts screen, in Chromium."""

from playwright.sync_api import expect

from tests import alert_receivers


def test_a_destination_is_added_tested_muted_and_deleted(visit, tmp_path):
    tab = visit()
    tab.go("alerts")
    with alert_receivers.webhook(tmp_path / "webhook") as webhook:
        tab.click("Add destination")
        tab.answer({"url": "example.org/hook"})
        expect(tab.dialog).to_contain_text("begins with a scheme")
        tab.answer({"url": webhook.url, "name": "phone"})
        expect(tab.dialog).to_be_hidden()
        tab.click("Send a test", tab.row("phone"))
        expect(tab.page.get_by_text("phone: the test was delivered.")).to_be_visible()
        assert [one["status"] for one in webhook.messages()] == ["test"]
        tab.do("Mute", {"hours": "2"}, tab.row("phone"))
        expect(tab.row("phone")).to_contain_text("Muted")
        tab.click("Unmute", tab.row("phone"))
        expect(tab.row("phone")).to_contain_text("Enabled")
        tab.do("Add destination", {"kind": "Heartbeat", "url": webhook.url, "heartbeat_s": "300"})
        expect(tab.row("heartbeat")).to_contain_text("Heartbeat every 300 s")
        assert "s3cret" not in tab.page.content()
        for name in ("phone", "heartbeat"):
            tab.do("Delete", within=tab.row(name))
    expect(tab.main).to_contain_text("Nobody is told when something fails.")
