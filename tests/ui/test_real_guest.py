"""A real guest's whole life in the browser, on two hosts, by TLS with the cloud's own certificate."""

from __future__ import annotations

import json
import re

import pytest
from playwright.sync_api import expect

from tests.ui.browsers import Tab, chromium
from tests.vm.conftest import capability_cache, switch, tiny_image  # noqa: F401 - fixtures
from tests.vm.test_three_hosts import Lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.full]
BOOTS_MS = 180_000
LIT = """() => {
    const canvas = document.querySelector(".display canvas");
    const {data} = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
    return data.filter((value, at) => at % 4 === 0 && value > 100).length;
}"""


@pytest.fixture
def lab(switch, capability_cache, tiny_image):  # noqa: F811
    made = Lab(switch, capability_cache, tiny_image.manifest.parent, hosts=2)
    try:
        made.start("--public", made.first.address)
        yield made
    finally:
        made.end()


@pytest.fixture
def tab(lab, switch, tmp_path):  # noqa: F811
    facts = json.loads(lab.nova0("lab1", "page", "--admin", "--password", "--json"))
    shown = lab.first.run("openssl", "x509", "-in", f"{lab.first.state_dir}/tls/server.pem", "-fingerprint", "-sha256")
    assert facts["fingerprint"].upper() in shown.replace(":", "")
    with chromium(switch.host().namespace, tmp_path) as browser:
        opened = Tab(browser, facts["url"], ignore_https_errors=True)
        yield opened.sign_in(facts["user"], facts["password"])
        opened.close()


def open_console(tab: Tab, name: str) -> None:
    tab.main.get_by_role("link", name=name).click()
    expect(tab.main.get_by_role("application", name=name)).to_be_visible()
    expect(tab.main.locator(".console")).to_contain_text("Connected")


def at_prompt(tab: Tab, prompt: str, line: str) -> None:
    """Of the serial console, which begins to listen a moment after it is connected."""
    rows = tab.main.locator(".xterm-rows")
    wait_until(lambda: rows.inner_text().strip().endswith(prompt), f"the prompt {prompt}")
    tab.page.keyboard.type(line + "\n", delay=20)


def after_typing(tab: Tab, line: str) -> None:
    """Types on the screen, and waits until that has changed by more than its cursor, and rests."""
    before = tab.page.evaluate(LIT)
    tab.page.keyboard.type(line + "\n", delay=60)
    counts = [before]

    def rests() -> bool:
        tab.page.wait_for_timeout(300)
        counts.append(tab.page.evaluate(LIT))
        return len(counts) > 4 and abs(counts[-1] - before) > 40 and max(counts[-4:]) - min(counts[-4:]) < 40

    wait_until(rests, f"the screen answers {line}")


@pytest.mark.covers("S008", "S016", "S017", "S311", "S325", "S327", "S099")
def test_from_signing_in_to_deleting(lab: Lab, tab: Tab, tiny_image):  # noqa: F811
    tab.go("launch")
    tab.main.get_by_role("textbox", name="Name").fill("first")
    tab.click("Launch")
    expect(tab.status).to_contain_text("Creating")
    expect(tab.status).to_have_text("Running", timeout=BOOTS_MS)
    tab.main.get_by_role("link", name="Log").click()
    expect(tab.main.locator(".log")).to_contain_text("login:", timeout=BOOTS_MS)
    tab.do("Set a password", {"adminPass": "sesame"})
    expect(tab.status).to_have_text("Running")

    open_console(tab, "Serial console")
    at_prompt(tab, "login:", "root")
    at_prompt(tab, "Password:", "sesame")
    at_prompt(tab, "#", r"printf '\033[31m<img id=evil src=x>%s\033]0;title\007\n' $((6*7))")
    expect(tab.main.locator(".xterm-rows")).to_contain_text("<img id=evil src=x>42")

    open_console(tab, "VNC console")
    wait_until(lambda: tab.page.evaluate(LIT), "the screen shows something")
    for line in ("root", "sesame", "clear"):
        after_typing(tab, line)
    cleared = tab.page.evaluate(LIT)
    after_typing(tab, "seq 1000000 1000020")
    assert tab.page.evaluate(LIT) > cleared + 2000
    tab.do("Paste text", {"text": 'echo "Pasted-$((6*7))_{y|z}" > /dev/ttyS0; cat > /dev/ttyS0\n'})
    [log] = [one for host in lab.hosts.values() for one in host.state_dir.glob("instances/*/console.log")]
    wait_until(lambda: tab.page.title() and b"Pasted-42_{y|z}" in log.read_bytes(), "what was pasted has run")
    tab.main.get_by_label("keyboard layout").select_option("de")  # which is wrong: the guest shows where the keys lie
    tab.main.locator("canvas").focus()
    tab.page.keyboard.type("zy/-\n", delay=100)
    wait_until(lambda: tab.page.title() and b"yz&/" in log.read_bytes(), "the keys of that layout were pressed")

    tab.main.get_by_role("link", name="Log").click()
    expect(tab.main.locator(".log")).to_contain_text("\n<img id=evil src=x>42\n")
    assert "\x1b" not in tab.main.locator(".log").inner_text() and not tab.page.locator("#evil").count()

    open_console(tab, "Serial console")
    target, of_server = "lab2" if log.is_relative_to(lab.first.state_dir) else "lab1", tab.page.url.partition("#/")[2]
    tab.do("Migrate", {"host": target})
    expect(tab.status).to_contain_text("Migrating")
    expect(tab.status).to_have_text("Running", timeout=BOOTS_MS)

    def answers() -> bool:
        tab.page.keyboard.type("\necho moved-$((6*7))\n", delay=20)
        return "moved-42" in tab.main.locator(".display").inner_text()

    wait_until(answers, "its console has followed it")

    tab.go("images")
    tab.main.locator("[type=file]").set_input_files(tiny_image.disk)
    expect(tab.page.locator(".toasts")).to_contain_text("tiny was uploaded.")
    expect(tab.row("tiny").filter(has_text=re.compile("Available.*qcow2"))).to_have_count(2)

    tab.go("hosts")
    expect(tab.host(target)).to_contain_text("first")
    lab.kill_agents("lab2")
    tab.page.locator(".card.bad[aria-label=lab2]").wait_for()  # test_screens.py bounds the time.
    lab.nova0("lab2", "up", "--daemon")
    expect(tab.host("lab2").locator(".heading .badge")).to_have_text("Up")

    tab.go(of_server)
    tab.do("Delete")
    expect(tab.main.locator("h1")).to_have_text("Server not found", timeout=BOOTS_MS)
