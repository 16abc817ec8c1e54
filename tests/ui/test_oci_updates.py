"""The web UI launches a real OCI container, changes its settings, updates it and takes the way back."""

import re

import pytest
from playwright.sync_api import expect

from tests import oci
from tests.ui.browsers import Tab, chromium
from tests.ui.test_first_server import switch  # noqa: F401 - each test's cloud needs a new switch
from tests.ui.test_real_guest import at_prompt, open_console
from tests.vm.application_lab import CRASH, application_lab
from tests.vm.conftest import capability_cache, tiny_image  # noqa: F401 - fixtures

pytestmark = [pytest.mark.root, pytest.mark.full, oci.needs_tools]
UPDATE_MS = 120_000


@pytest.fixture
def lab(switch, capability_cache, tiny_image, tmp_path):  # noqa: F811
    image = tiny_image.manifest.parent
    with application_lab(switch, capability_cache, image, tmp_path, "--public", "{address}") as lab:
        yield lab


@pytest.fixture
def tab(lab, tmp_path):
    facts = lab.json("ui", "--password")
    with chromium(lab.remote.namespace, tmp_path, "chromium-headless-shell") as browser:
        opened = Tab(browser, facts["url"], ignore_https_errors=True)
        yield opened.sign_in(facts["user"], facts["password"])
        opened.close()


def test_the_shell_has_the_size_of_the_window_and_not_the_programs_output(lab, tab):
    lab.push()
    lab.do("image", "add", lab.app)
    tab.go(f"servers/{lab.json('launch', lab.app, 'web')['id']}/log")
    expect(tab.main.locator(".log")).to_contain_text("serves")
    rows = tab.main.locator(".xterm-rows")

    def check_shell():
        open_console(tab, "Shell")
        at_prompt(tab, "#", "echo $((6*7)) $(stty size) size")
        expect(rows).to_contain_text(re.compile(rf"42 {rows.locator('> div').count()} 1\d\d size"))
        expect(rows).not_to_contain_text("serves")

    check_shell()
    expect(rows).not_to_contain_text("stty rows")

    # A cell offers only the serial console, so this makes the web UI treat the server as one of a cell.
    cells = {"cells": [{"name": "nova", "state": "up", "sites": []}]}
    tab.page.route("**/nova0/v1/cells*", lambda route: route.fulfill(json=cells))
    tab.main.get_by_role("link", name="Output").click()
    tab.page.reload()
    expect(tab.main).to_contain_text("in the region nova")
    check_shell()
    expect(rows).to_contain_text("stty rows")


def test_an_application_is_configured_updated_and_rolled_back(lab, tab):
    digests = []
    for _ in range(2):
        version, digest = lab.push()
        digests.append(digest)
        lab.do("image", "add", lab.app)
    tab.go("images")
    tab.click("Registries")
    expect(tab.dialog).to_contain_text("docker.io")
    tab.click("Close", tab.dialog)
    tab.go("launch")
    tab.main.get_by_role("radio", name="OCI container").check()
    expect(tab.main.get_by_role("radio", name=digests[0])).not_to_be_checked()
    expect(tab.main.get_by_role("radio", name=digests[1])).to_be_checked()
    expect(tab.main).to_contain_text("This image keeps data in /data")
    tab.main.locator("[name=env]").fill("# comment\nOLD=pa$word")
    tab.click("Launch")
    expect(tab.main.get_by_role("alert")).to_contain_text("line 2: OLD refers to a variable that is not set")
    tab.main.locator("[name=env]").fill("OLD=1\nQUOTED='<b>$a \"b\\'</b>'")
    file = {"name": "app.env", "mimeType": "text/plain", "buffer": 'DB_PASSWORD="s3cret"\r\n'.encode("utf-16")}
    tab.main.locator("[name=envFile]").set_input_files(file)
    tab.do("Save as a profile", {"name": "app"})
    assert lab.json("profile", "show", "app")["options"]["env"][1:] == ["QUOTED=<b>$a \"b'</b>", "DB_PASSWORD=s3cret"]
    tab.main.locator("[name=env]").fill("")
    for profile in ("None", "app"):
        tab.main.locator("[name=profile]").select_option(label=profile)
    expect(tab.main).not_to_contain_text("are not applied")
    tab.main.locator("[name=name]").fill("web")
    tab.click("Launch")
    expect(tab.status).to_have_text("Running")
    page, card, toasts = tab.page.url.partition("#/")[2], tab.card("Program"), tab.page.locator(".toasts")
    expect(card).to_contain_text("DB_PASSWORD=********")
    lab.shell("web", "touch /marker")

    tab.click("Change the settings")
    text = tab.dialog.locator("[name=env]").input_value()
    assert "s3cret" not in text
    tab.answer({"env": text.replace("OLD=1", "GREETING=hi"), "restart": "Always"})
    expect(card).to_contain_text("GREETING=hi")
    expect(card.get_by_role("button", name="Update")).to_be_enabled()
    variables = lab.shell("web", 'ls /marker; echo "$DB_PASSWORD ${OLD-unset} $QUOTED"')
    assert variables == "/marker\ns3cret unset <b>$a \"b'</b>"
    tab.click("Show secrets")
    expect(card).to_contain_text("DB_PASSWORD=s3cret")
    tab.click("Rebuild")
    expect(tab.dialog).to_contain_text("The data in /data will be erased")
    expect(tab.dialog.get_by_role("option", name=digests[0])).to_have_count(1)
    tab.click("Cancel", tab.dialog)
    tab.do("Update", within=card)
    expect(toasts).to_contain_text("web is up to date")

    version, digest = lab.push()
    tab.go("servers")
    tab.click("Check for updates")
    expect(tab.main).to_contain_text("Update available")
    tab.go(page)
    tab.click("Update", card)
    tab.answer()
    expect(tab.dialog).to_contain_text("Confirm the loss")
    tab.dialog.locator("[name=discard]").check()
    tab.answer()
    expect(toasts).to_contain_text("web was updated", timeout=UPDATE_MS)
    expect(card).to_contain_text(digest)
    assert lab.version("web") == version

    lab.push(CRASH)
    tab.click("Update", card)
    tab.dialog.locator("[name=discard]").check()
    tab.answer()
    expect(tab.dialog).to_have_count(0)
    tab.page.reload()  # The controller continues without the tab.
    expect(tab.main).to_contain_text("The new version of web did not stay up", timeout=UPDATE_MS)
    expect(tab.status).to_have_text(re.compile(r"Restarting\s*restarts: \d+\s*exit status 3"))
    expect(tab.card("Details")).to_contain_text("Last exit status3")
    expect(tab.main).to_contain_text("server web is failing: its program exited with status 3")
    tab.do("Go back to the previous version")
    expect(toasts).to_contain_text("The previous version of web runs again", timeout=UPDATE_MS)
    expect(card).to_contain_text(digest)
    expect(card.get_by_role("button", name="Update")).to_be_enabled()
    expect(tab.main).not_to_contain_text("did not stay up")
    assert lab.version("web") == version

    tab.do("Set the expiry", {"hours": "5"})
    assert lab.json("show", "web")["expires_at"]
    tab.do("Set the expiry")
    assert not lab.json("show", "web")["expires_at"]

    lab.do("set", "web", "--restart", "no", "--command", "'sleep 2; exit 4'")
    expect(tab.status).to_have_text(re.compile(r"Failed\s*exit status 4"))
    tab.click("Dismiss the failure")
    expect(tab.status).to_have_text("Stopped")
