"""What must hold on every screen, in a cloud whose every name is an attack."""

from __future__ import annotations

import re
import signal
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect

from tests.ui.browsers import ADMIN_SCREENS, SCREENS, SERVER_TABS
from tests.ui.prefix import PREFIX
from tests.waiting import wait_until

OPTIONS = {
    "NOVA0_SERVER_METRICS_INTERVAL": "1",
    "NOVA0_API__WSGI_FILTERS": "tests.ui.prefix:stripped",
    "PYTHONPATH": str(Path(__file__).parents[2]),
}
HOST_OPTIONS = {"NOVA0_FAKE__FAIL": "start:bad*"}
EVIL = """'"><img id=evil src=x onerror=alert(1)>$(touch x){name}"""
NAMELESS = ("quotas", "mesh", "doctor", "alerts")  # screens that show nothing that a tenant has named


@pytest.fixture(scope="module")
def server(cloud) -> str:
    def made(path: str, kind: str, **more) -> str:
        return cloud.ask("POST", path, {kind: {"name": EVIL} | more})[kind]["id"]

    cloud.ask("PUT", f"/network/v2.0/networks/{cloud.network}", {"network": {"name": EVIL}})
    made("/network/v2.0/routers", "router")
    made("/network/v2.0/security-groups", "security_group")
    made("/v2.1/flavors", "flavor", ram=1, vcpus=1, disk=1)
    marked = {"nova0:class": EVIL, "description": EVIL, "domain_id": "default"}
    made("/identity/v3/users", "user", default_project_id=made("/identity/v3/projects", "project", **marked), **marked)
    cloud.ask("POST", "/v2.1/os-keypairs", {"keypair": {"name": "key"}})
    cloud.rested(cloud.boot("bad" + EVIL))
    uuid = cloud.running(EVIL)
    cloud.ask("PUT", f"/v2.1/servers/{uuid}", {"server": {"description": EVIL}})
    cloud.ask(
        "POST", f"/v2.1/servers/{uuid}/metadata", {"metadata": {"__proto__": EVIL, "href": "javascript:alert(1)"}}
    )
    cloud.ask("POST", f"/v2.1/servers/{uuid}/action", {"createImage": {"name": EVIL}})
    cloud.rested(uuid)
    made(f"/nova0/v1/servers/{uuid}/snapshots", "snapshot")
    cloud.rested(uuid)
    disk = made("/volume/v3/volumes", "volume", size=1)
    wait_until(lambda: cloud.ask("GET", f"/volume/v3/volumes/{disk}")["volume"]["status"] == "available", "it is made")
    cloud.ask("POST", f"/v2.1/servers/{uuid}/os-volume_attachments", {"volumeAttachment": {"volumeId": disk}})
    cloud.rested(uuid)
    cloud.ask("POST", "/nova0/v1/backup-plans", {"backup_plan": {"server_id": uuid, "period": "daily", "rotation": 1}})
    made("/network/v2.0/networks", "network", **{"router:external": True})
    project = cloud.server(uuid)["tenant_id"]
    made("/nova0/v1/shares", "share", name="media", source=f"/srv/{EVIL}", host="lab1", project_id=project)
    cloud.ask("PUT", "/identity/v3/OS-FEDERATION/identity_providers/school", {"identity_provider": {}})
    cloud.ask("PUT", "/identity/v3/NOVA0-SSO/classes/os101", {"class": {"group": EVIL}})
    made("/nova0/v1/profiles", "profile", options={"host": EVIL})
    ports = [{"protocol": "TCP", "port": 80, "member_port": 80}]
    made("/load-balancer/v2/lbaas/overviews", "overview", servers=[uuid], ports=ports, lan=False)
    cloud.ask("POST", "/dns/v2/zones", {"name": "lab.example.", "email": "a@lab.example", "description": EVIL})
    reason = {"host": "lab1", "binary": "nova-compute", "disabled_reason": EVIL}
    cloud.ask("PUT", "/v2.1/os-services/disable-log-reason", reason)
    return uuid


def each_screen(tab, server: str):
    for screen in (*SCREENS, *ADMIN_SCREENS, "hosts/lab1", *(f"servers/{server}/{one}" for one in SERVER_TABS)):
        tab.go(screen)
        if screen.endswith(("/screen", "/serial")):
            expect(tab.main.locator(".console .connection")).to_have_class(re.compile("live"))
        yield screen
        if screen == "balancers":
            tab.main.get_by_role("link", name=EVIL).click()
            expect(tab.main.locator(".card table")).to_be_visible()
            yield "balancers/ID"
        if screen == "dns":
            tab.main.get_by_role("link", name="lab.example.").click()
            expect(tab.row("SOA")).to_be_visible()
            yield "dns/ID"


def serious(tab) -> list[str]:
    found = Axe().run(tab.page).response["violations"]
    bad = [one for one in found if one["impact"] in ("serious", "critical")]
    return [f"{one['id']}: {node['html'][:200]}" for one in bad for node in one["nodes"]]


def test_names_stay_text_under_a_prefix_and_axe_finds_nothing_serious(cloud, server, visit):
    tab, asked = visit(None, url=f"{cloud.url}{PREFIX}/"), []
    tab.page.on("request", lambda request: asked.append(request.url))
    tab.page.on("websocket", lambda socket: asked.append(socket.url.replace("ws", "http", 1)))
    tab.try_password(EVIL, EVIL)
    expect(tab.main.get_by_role("alert")).to_be_visible()
    assert not serious(tab)
    tab.sign_in("admin", cloud.password("admin"))
    tab.main.get_by_text("Equivalent CLI").click()
    for screen in each_screen(tab, server):
        if screen not in (*NAMELESS, "keys", "hosts/lab1"):
            expect(tab.main).to_contain_text(EVIL)
        if screen == "backups":
            expect(tab.main).to_contain_text("nova0 backup-plan add --all --to DESTINATION")
        assert not tab.page.locator("#evil").count() and not serious(tab), screen
    tab.click("Delete")
    expect(tab.dialog).to_contain_text(EVIL)
    assert not serious(tab)
    assert not [url for url in asked if not url.startswith((tab.url, "data:"))]


def test_the_policy_would_stop_what_a_fault_of_ours_let_in(visit):
    tab = visit()
    with pytest.raises(Exception, match="TrustedHTML"):
        tab.page.evaluate("(text) => { document.body.innerHTML = text; }", EVIL)
    assert tab.page.evaluate("fetch('http://localhost:1/').then(() => 'sent', () => 'refused')") == "refused"
    wait_until(lambda: tab.page.title() and any("connect-src" in one for one in tab.faults), "it was the policy")
    tab.faults.clear()


@pytest.mark.full
def test_on_a_phone_in_the_dark_and_in_chinese(server, visit):
    tab = visit(viewport={"width": 375, "height": 700}, is_mobile=True, color_scheme="dark", locale="zh-CN")
    for screen in each_screen(tab, server):
        assert tab.page.evaluate("document.documentElement.scrollWidth") <= 375, screen
        assert re.search("[一-鿿]", tab.main.locator(".same summary").inner_text())
        if screen in ("overview", "hosts", "networks", f"servers/{server}/history"):
            assert not serious(tab), screen
    expect(tab.page.locator("html")).to_have_css("background-color", "rgb(17, 21, 28)")
    tab.page.get_by_label("主题").select_option("light")
    tab.page.get_by_label("语言").select_option("en")
    expect(tab.page.locator("html")).to_have_attribute("lang", "en")
    tab.page.reload()
    tab.page.get_by_role("button", name="Menu").click()
    assert not serious(tab)
    expect(tab.page.get_by_role("button", name="Sign out")).to_be_visible()
    tab.page.get_by_role("link", name="Servers").click()
    expect(tab.main.get_by_role("row").filter(has_text="Running").get_by_text("10.200.").first).to_be_visible()
    expect(tab.page.get_by_role("navigation", name="Navigation")).to_be_hidden()
    expect(tab.page.locator("html")).to_have_css("background-color", "rgb(244, 246, 249)")


def test_the_keyboard_alone_reaches_a_console_and_leaves_it(server, visit):
    tab = visit()
    keyboard = tab.page.keyboard

    def choose(words: str) -> None:
        for _ in range(200):
            keyboard.press("Tab")
            if tab.page.evaluate("document.activeElement.textContent") == words:
                return keyboard.press("Enter")
        raise AssertionError(f"{words} is never reached")

    for words in ("Servers", EVIL, "More", "Rename"):
        choose(words)
    expect(tab.dialog.locator("[name=name]")).to_be_focused()
    keyboard.press("Escape")
    choose("Serial console")
    expect(tab.main.locator(".xterm textarea")).to_be_focused()
    keyboard.type("typed")
    expect(tab.main.locator(".xterm-rows")).to_contain_text("typed")
    keyboard.press("Control+]")
    expect(tab.main.get_by_role("button", name="Paste text")).to_be_focused()


def test_what_a_guest_writes_steers_nothing(server, visit):
    """Its serial line echoes. tests/ui/test_real_guest.py has the same in a log."""
    tab = visit()
    tab.go(f"servers/{server}/serial")
    title = "\x1b]0;taken\x07"
    link = "\x1b]8;;http://localhost:1/\x07link\x1b]8;;\x07"
    endless = "".join(f"x\x1b[2000000000{final}" for final in "bLMSTIZ")  # each says: do this that many times
    tab.do("Paste text", {"text": f"{endless}\n{title}{link} \x1b[38;2;1;2;3mcoloured\x1b[0m {EVIL} end"})
    rows = tab.main.locator(".xterm-rows")
    expect(rows).to_contain_text(f"link coloured {EVIL} end")
    expect(rows.get_by_text("coloured")).to_have_css("color", "rgb(1, 2, 3)")
    rows.get_by_text("link").click(force=True)
    assert "taken" not in tab.page.title() and len(tab.context.pages) == 1 and not tab.page.locator("#evil").count()


def test_a_command_that_is_shown_does_not_run_what_a_name_holds(server, visit, tmp_path):
    tab = visit()
    tab.go("launch")
    tab.main.get_by_role("textbox", name="Name").fill(EVIL)
    for way in ("openstack", "nova0"):
        expect(tab.main.locator(f"[data-way={way}]")).to_contain_text("touch x")
        script = f'{way}() {{ for last; do :; done; printf %s "$last"; }}\n'
        script += tab.main.locator(f"[data-way={way}]").text_content()
        assert subprocess.check_output(["sh", "-c", script], cwd=tmp_path, text=True) == EVIL
    assert not list(tmp_path.iterdir())


def test_a_link_chooses_no_request(server, visit):
    tab, asked = visit(), []
    tab.page.on("request", lambda request: asked.append(request.url))
    for where in ("servers/..%2f..%2fmine", "servers/%2e%2e", "..%2fmine", "constructor", "launch/mine"):
        tab.go(where)
    tab.go(f"servers/{server}/history/..%2fmine/path")
    assert not [url for url in asked if "mine" in url or "constructor" in url or url.endswith("v2.1/")]


@pytest.mark.covers("S314")
def test_another_site_gets_nothing_of_a_user_who_is_signed_in(cloud, server, visit):
    class Empty(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("Content-Type", "text/html")
            self.end_headers()
            self.wfile.write(f'<iframe src="{cloud.url}/"></iframe>'.encode())

    tab, site = visit(), ThreadingHTTPServer(("127.0.0.1", 0), Empty)
    threading.Thread(target=site.serve_forever).start()
    try:
        other = tab.context.new_page()
        other.goto(f"http://127.0.0.1:{site.server_port}/")
    finally:
        site.shutdown()
        site.server_close()
    assert not other.frames[1].locator(".brand").count()
    asked = {"remote_console": {"protocol": "serial", "type": "serial"}}
    console = cloud.ask("POST", f"/v2.1/servers/{server}/remote-consoles", asked)["remote_console"]["url"]
    outcomes = other.evaluate(
        """async ([path, console, token]) => {
            const post = {method: "POST", credentials: "include", body: '{"os-stop": null}'};
            await fetch(path, {...post, mode: "no-cors"});
            const headers = {"X-Auth-Token": token, "Content-Type": "application/json"};
            const socket = new WebSocket(console);
            return Promise.all([
                fetch(path, {...post, headers}).then(() => "sent", () => "refused"),
                new Promise((end) => { socket.onopen = () => end("open"); socket.onerror = () => end("refused"); }),
            ]);
        }""",
        [f"{cloud.url}/v2.1/servers/{server}/action", console, cloud.session.headers["X-Auth-Token"]],
    )
    found = cloud.server(server)
    assert outcomes == ["refused"] * 2 and (found["status"], found["OS-EXT-STS:task_state"]) == ("ACTIVE", None)


@pytest.mark.covers("S315")
@pytest.mark.full
def test_closing_the_browser_frees_what_it_held(cloud, server, visit):
    def held(process) -> tuple[int, int]:
        """Its descriptors, and its greenlets that serve a stream or a console."""
        report = process.state / "log" / f"{process.process}.report"
        report.unlink(missing_ok=True)
        process.child.send_signal(signal.SIGUSR2)
        wait_until(report.exists, "its report")
        serving = len(re.findall(r'(?:relay|websocket|nova0/events|consoles/[a-z_]+)\.py", line', report.read_text()))
        return len(list(Path(f"/proc/{process.child.pid}/fd").iterdir())), serving

    def look_and_close() -> list[tuple[int, int]]:
        tabs = {kind: visit() for kind in ("screen", "serial")}
        for kind, tab in tabs.items():
            tab.go(f"servers/{server}/{kind}")
            expect(tab.main.locator(".console")).to_contain_text("Connected")
        during = [held(one) for one in processes]
        for tab in tabs.values():
            tab.context.close()
        wait_until(lambda: not any(held(one)[1] for one in processes), "nothing serves it any more")
        return during

    processes = (cloud.controller, cloud.hosts[0])
    assert all(serving for _, serving in look_and_close())
    before = [held(one)[0] for one in processes]
    look_and_close()
    wait_until(
        lambda: all(held(one)[0] <= was for one, was in zip(processes, before, strict=True)), "no more descriptors"
    )
