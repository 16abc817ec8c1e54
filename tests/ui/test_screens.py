"""What people do on the page, and that the cloud then has it."""

from __future__ import annotations

import base64
import hashlib
import hmac
import json
import os
import re
import sqlite3
import struct
import subprocess
import sys
import threading
import time
from contextlib import closing, contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest
from playwright.sync_api import expect

from tests.disk_images import qcow2
from tests.operations.installer import installer_iso
from tests.ports import free_port
from tests.timing import also_timed
from tests.ui.browsers import ADMIN_SCREENS, SCREENS, SERVER_TABS
from tests.waiting import wait_until

MIRROR_PORT = free_port()
HOSTS = 3
HOST_OPTIONS = {"NOVA0_FAKE__DELAYS": "start:0.7,migrate:1"}
OPTIONS = {
    "NOVA0_SERVER_METRICS_INTERVAL": "1",
    "NOVA0_IMAGE__DOWNLOAD_HOSTS": "127.0.0.1",
    "NOVA0_IMAGE__DOWNLOAD_NETWORKS": "127.0.0.1/32",
    "NOVA0_IMAGE__DOWNLOAD_PORTS": str(MIRROR_PORT),
}


def named(cloud, path: str, name: str) -> dict:
    [found] = [one for one in cloud.ask("GET", path)[path.rpartition("/")[2]] if one["name"] == name]
    return found


@contextmanager
def boots_postponed(cloud):
    """Keep new servers in BUILD until the block ends, however slow the browser is."""
    with closing(sqlite3.connect(cloud.controller.state / "store.sqlite", timeout=60)) as store:
        store.executescript(
            "CREATE TRIGGER postpone AFTER INSERT ON operation WHEN NEW.kind = 'boot' "
            "BEGIN UPDATE operation SET not_before = 1e12 WHERE id = NEW.id; END"
        )
        try:
            yield
        finally:
            store.executescript("DROP TRIGGER postpone; UPDATE operation SET not_before = 0 WHERE not_before = 1e12")


@pytest.mark.once
def test_a_member_launches_with_two_clicks_and_watches_it_come_up(cloud, visit):
    tab = visit("demo")
    expect(tab.page.get_by_role("link", name="Hosts")).to_have_count(0)
    tab.main.get_by_role("link", name="Launch a server").click()
    with boots_postponed(cloud):
        tab.click("Launch")
        expect(tab.status).to_contain_text("Creating")
    expect(tab.status).to_have_text("Running")
    expect(tab.main.locator(".chart .line").first).to_have_attribute("d", re.compile("M.*L"))
    tab.click("Hour")
    expect(tab.main.locator(".chart .line").first).to_have_attribute("d", re.compile("M.*L"))
    tab.main.get_by_role("link", name="History").click()
    expect(tab.row("start")).to_contain_text("Success")

    tab.main.get_by_role("link", name="Trace").click()
    diagram = tab.main.locator("figure img")
    expect(diagram).not_to_have_js_property("naturalWidth", 0)
    tab.main.get_by_text("Show as a table").click()
    for way in ("client → api", "conductor → scheduler", "agent → hypervisor"):
        expect(tab.main.get_by_role("cell", name=way).first).to_be_visible()
    assert not re.search("lab[123]", tab.page.content())

    tab.go("hosts")
    expect(tab.main).to_contain_text("for administrators")


def test_a_server_is_changed_from_its_page(cloud, visit):
    server, tab = cloud.running("changed"), visit()
    tab.go(f"servers/{server}")
    tab.do("Rename", {"name": "renamed"})
    expect(tab.main.locator("h1")).to_have_text("renamed")
    tab.click("Pause")
    tab.click("Unpause")
    expect(tab.status).to_have_text("Running")
    tab.do("Save as an image", {"name": "before"})
    expect(tab.row("before")).to_contain_text("Available")
    tab.do("Resize", {"flavorRef": "m1.small: 1 vCPU, 2 GiB memory, 20 GiB disk"})
    tab.click("Confirm")
    expect(tab.status).to_have_text("Running")
    tab.do("Restore")
    snapshot = named(cloud, "/image/v2/images", "before")
    assert cloud.rested(server)["image"]["id"] == snapshot["id"]

    tab.go(f"servers/{server}/ports")
    tab.do("Attach a network", {"net_id": "n"})
    expect(tab.row("n")).to_have_count(2)
    expect(tab.status).to_have_text("Running")
    tab.do("Detach")
    expect(tab.row("n")).to_have_count(1)
    tab.do("Delete")
    expect(tab.main.locator("h1")).to_have_text("Server not found")


def test_a_bulk_action_leaves_alone_what_the_search_hides(cloud, visit):
    servers = {name: cloud.boot(name) for name in ("bulk-a1", "bulk-a2", "bulk-b")}
    tab = visit()
    tab.go("servers")
    tab.main.get_by_role("searchbox").fill("bulk- active")
    expect(tab.main.locator("tbody tr")).to_have_count(3)
    tab.main.get_by_label("Select all").check()
    tab.main.get_by_role("searchbox").fill("bulk-a")
    tab.click("Stop")
    expect(tab.main.locator("tbody .status")).to_have_text(["Stopped"] * 2)
    tab.do("Delete")
    expect(tab.main).to_contain_text("Nothing matches.")
    assert cloud.server(servers["bulk-b"])["status"] == "ACTIVE" and not cloud.server(servers["bulk-a1"])


def test_images_are_dropped_fetched_and_installed_from(cloud, visit, tmp_path):
    tab = visit("demo")
    tab.go("images")
    dropped = tab.page.evaluate_handle(
        """(text) => {
            const transfer = new DataTransfer();
            transfer.items.add(new File([Uint8Array.from(atob(text), (one) => one.charCodeAt(0))], "setup.iso"));
            return transfer;
        }""",
        base64.b64encode(installer_iso("setup")).decode(),
    )
    tab.main.locator(".drop").dispatch_event("drop", {"dataTransfer": dropped})
    expect(tab.row("setup")).to_contain_text(re.compile("Available.*iso"))

    for name, content, why in (("a.gz", b"\x1f\x8b\x08", "incomplete"), ("b.img", qcow2(backing=200), "backing")):
        (tmp_path / name).write_bytes(content)
        tab.main.locator("[type=file]").set_input_files(tmp_path / name)
        expect(tab.page.locator(".toasts")).to_contain_text(why)
    assert not {"a", "b"} & {one["name"] for one in cloud.ask("GET", "/image/v2/images")["images"]}

    (tmp_path / "disk.qcow2").write_bytes(qcow2())
    mirror = ThreadingHTTPServer(("127.0.0.1", MIRROR_PORT), partial(SimpleHTTPRequestHandler, directory=tmp_path))
    threading.Thread(target=mirror.serve_forever).start()
    try:
        tab.do("Import from URL", {"uri": f"http://127.0.0.1:{MIRROR_PORT}/disk.qcow2", "name": "fetched"})
        wait_until(
            lambda: named(cloud, "/image/v2/images", "fetched")["status"] == "active", "it is downloaded", timeout_s=90
        )
    finally:
        mirror.shutdown()
        mirror.server_close()
    tab.do("Delete", within=tab.row("fetched"))
    expect(tab.row("fetched")).to_have_count(0)

    tab.click("Install", tab.row("setup"))
    tab.click("Launch")
    expect(tab.main.locator(".console")).to_contain_text("Connected")
    tab.main.get_by_role("link", name="Summary").click()
    drive = tab.main.locator(".card", has_text="CD drive")
    expect(drive).to_contain_text(re.compile("setup.*disk, then CD"))
    tab.click("Boot from the CD first")
    expect(drive).to_contain_text("CD, then disk")
    expect(tab.status).to_have_text("Running")
    tab.click("Eject")
    expect(drive).to_contain_text("nothing")


def test_an_upload_shows_its_progress_and_leaves_nothing_when_cancelled(cloud, visit, tmp_path):
    tab = visit("demo")
    tab.go("images")
    slow = {"offline": False, "latency": 0, "downloadThroughput": -1, "uploadThroughput": 1 << 20}
    tab.context.new_cdp_session(tab.page).send("Network.emulateNetworkConditions", slow)
    (tmp_path / "large.raw").write_bytes(bytes(64 << 20))
    tab.main.locator("[type=file]").set_input_files(tmp_path / "large.raw")
    expect(tab.main.locator(".meter")).to_contain_text(re.compile(r"[KM]iB / 64 MiB"))
    expect(tab.row("large")).to_be_visible()
    tab.click("Cancel")
    expect(tab.row("large")).to_have_count(0)


def test_networks_are_made_and_drawn(cloud, visit):
    outside = cloud.ask("POST", "/network/v2.0/networks", {"network": {"name": "world", "router:external": True}})
    subnet = {"network_id": outside["network"]["id"], "cidr": "192.0.2.0/24", "ip_version": 4}
    cloud.ask("POST", "/network/v2.0/subnets", {"subnet": subnet})
    server, tab = cloud.running("drawn"), visit()
    tab.go("networks")
    tab.click("Add a network")
    tab.answer({"name": "inner", "cidr": "10.300.0.0/24"})
    expect(tab.dialog.get_by_role("alert")).to_contain_text("10.300.0.0/24")
    expect(tab.dialog.locator("[name=cidr]")).to_have_attribute("aria-invalid", "true")
    tab.answer({"cidr": "10.30.0.0/24"})
    expect(tab.card("Networks").get_by_role("row", name="inner")).to_have_text(
        re.compile("10.30.0.0/24")
    )  # one: the first try has left none
    tab.do("Add a router", {"name": "edge", "subnet_id": "n: 10.200.0.0/20"})
    tab.do("Attach a subnet", {"subnet_id": "inner: 10.30.0.0/24"})
    expect(tab.main.locator("svg circle")).to_have_count(3)
    tab.do("Add an inbound rule", {"ports": "8000-8080"})
    tab.do("Delete", within=tab.row("8000-8080"))

    tab.main.locator("svg a", has_text="drawn").click()
    tab.main.get_by_role("link", name="Interfaces").click()
    assert server in tab.page.url
    tab.do("Add a floating IP")
    expect(tab.row("n")).to_contain_text("192.0.2.")
    tab.click("Remove the floating IP")
    expect(tab.row("n")).not_to_contain_text("192.0.2.")
    tab.go("networks")
    tab.do("Delete", within=tab.card("Routers"))
    expect(tab.main.locator("svg circle")).to_have_count(0)


def test_a_volume_is_made_attached_copied_and_deleted(cloud, visit):
    cloud.running("holder")
    tab = visit()
    tab.go("volumes")
    tab.do("Add a volume", {"name": "data", "size": "1"})
    data = tab.main.get_by_role("group", name="Volumes").get_by_role("row").filter(has_text="data")
    tab.do("Attach", {"serverId": "holder"}, data)
    expect(data).to_contain_text("Attached")
    tab.do("Take a snapshot", {"name": "then"}, data)
    data.get_by_role("link", name="holder").click()
    expect(tab.main.locator("h1")).to_contain_text("holder")  # The previous screen has two rows that name the volume.
    expect(tab.row("data")).to_contain_text("/dev/vdb")
    tab.do("Detach")
    tab.go("volumes")
    tab.do("Extend", {"size": "2"}, data)
    expect(data).to_contain_text(re.compile("Available.*2 GiB"))
    tab.do("Revert", within=tab.row("then"))
    wait_until(lambda: cloud.ask("GET", "/volume/v3/snapshots")["snapshots"][0]["status"] == "available", "the revert")
    expect(tab.row("then").get_by_role("button", name="Revert", include_hidden=True)).to_have_count(1)
    tab.do("Create a volume", {"name": "copy"})
    expect(tab.row("copy")).to_contain_text(re.compile("Available.*1 GiB"))
    tab.do("Delete", within=tab.row("then"))
    expect(tab.row("then")).to_have_count(0)
    for volume in (data, tab.row("copy")):
        tab.do("Delete", within=volume)
    expect(tab.main).to_contain_text("No volumes yet.")


@pytest.mark.full
def test_servers_volumes_and_hosts_have_graphs_and_the_list_shows_usage(cloud, visit):
    cloud.running("busy")
    tab = visit()
    tab.go("servers")
    expect(tab.row("busy")).to_contain_text(re.compile(r"\d+ MiB\s*\d+ MiB"), timeout=90_000)
    tab.go("volumes")
    tab.do("Add a volume", {"name": "logs", "size": "1"})
    tab.do("Attach", {"serverId": "busy"}, tab.row("logs"))
    for screen, link, charts in (("volumes", "logs", 1), ("hosts", "Graphs", 4)):
        tab.go(screen)
        tab.main.get_by_role("link", name=link).first.click()
        expect(tab.main.locator(".chart .line").first).to_have_attribute("d", re.compile("M.*L"))
        tab.click("Year")
        expect(tab.main.locator(".chart")).to_have_count(charts)
        tab.main.locator(".chart").first.hover()
        expect(tab.main.locator(".chart .cursor")).to_have_count(charts)
    tab.go("volumes")
    tab.do("Detach", within=tab.row("logs"))
    expect(tab.row("logs")).to_contain_text("Available")
    tab.do("Delete", within=tab.row("logs"))
    expect(tab.row("logs")).to_have_count(0)


def test_a_root_volume_outlives_its_server_and_its_backup_outlives_it(cloud, visit):
    tab = visit()
    tab.go("launch")
    tab.main.get_by_text("More options").click()
    tab.main.get_by_label("Root disk on a volume").check()
    tab.main.get_by_label("Size (GiB)").fill("2")
    tab.click("Launch")
    expect(tab.status).to_have_text("Running")
    [root] = cloud.ask("GET", "/volume/v3/volumes/detail")["volumes"]
    tab.go("volumes")
    volumes = tab.main.get_by_role("group", name="Volumes").get_by_role("row").filter(has_text="2 GiB")
    tab.do("Back up", {"name": "monday"}, volumes)
    expect(tab.row("monday")).to_contain_text(re.compile("Available.*2 GiB"))
    cloud.ask("DELETE", f"/v2.1/servers/{root['attachments'][0]['server_id']}")
    tab.do("Restore", within=tab.row("monday"))
    wait_until(
        lambda: cloud.ask("GET", f"/volume/v3/volumes/{root['id']}")["volume"]["status"] == "available", "restore"
    )
    tab.go("images")
    tab.go("volumes")  # The buttons move until the web UI shows the end of the restore.
    expect(volumes).to_contain_text("Available")
    tab.do("Delete", within=volumes)
    expect(tab.main).to_contain_text("No volumes yet.")
    tab.do("Create a volume", {"name": "again"}, tab.row("monday"))
    expect(tab.row("again")).to_contain_text("Available")
    for name in ("again", "monday"):
        tab.do("Delete", within=tab.row(name))
    expect(tab.main).to_contain_text(re.compile("No volumes yet.*No backups yet.", re.S))


def test_a_button_keeps_its_action_when_its_row_changes(cloud, visit):
    volume = cloud.ask("POST", "/volume/v3/volumes", {"volume": {"name": "changing", "size": 1}})["volume"]["id"]
    tab = visit()
    tab.go("volumes")
    button = tab.row("changing").get_by_role("button", name="Attach").element_handle()
    cloud.ask("POST", f"/volume/v3/volumes/{volume}/action", {"os-reset_status": {"status": "error"}})
    expect(tab.row("changing")).to_contain_text("Error")
    label = button.text_content()
    tab.do("Delete", within=tab.row("changing"))
    expect(tab.row("changing")).to_have_count(0)
    assert label == "Attach"


def test_an_encrypted_volume_is_shown_as_one(cloud, visit):
    luks = cloud.ask("POST", "/volume/v3/types", {"volume_type": {"name": "luks"}})["volume_type"]["id"]
    how = {"provider": "luks", "control_location": "front-end"}
    cloud.ask("POST", f"/volume/v3/types/{luks}/encryption", {"encryption": how})
    cloud.ask("POST", "/volume/v3/volumes", {"volume": {"name": "payroll", "size": 1, "volume_type": luks}})
    tab = visit()
    tab.go("volumes")
    expect(tab.row("payroll")).to_contain_text(re.compile("Available.*1 GiB Encrypted"))
    tab.do("Delete", within=tab.row("payroll"))
    expect(tab.main).to_contain_text("No volumes yet.")


def test_keys_are_made_and_a_private_one_is_not_sent(cloud, visit):
    tab = visit("demo")
    tab.go("keys")
    with tab.page.expect_download() as download:
        tab.do("Create a key pair", {"name": "made"})
    private = download.value.path().read_text()
    sent = []
    tab.page.on("request", lambda request: sent.append(request.post_data or ""))
    tab.click("Import a public key")
    tab.answer({"name": "mine", "public_key": private})
    expect(tab.dialog.get_by_role("alert")).to_contain_text("was not uploaded")
    assert "PRIVATE" in private and "PRIVATE" not in "".join(sent)
    tab.page.keyboard.press("Escape")
    tab.do("Delete", within=tab.row("made"))
    expect(tab.main).to_contain_text("No keys yet.")


@pytest.mark.full
def test_a_project_and_its_user_come_and_go(cloud, visit):
    tab = visit()
    tab.go("projects")
    tab.do("Add a project", {"name": "team"})
    tab.do("Quotas", {"instances": "3"}, tab.row("team"))
    tab.go("users")
    tab.do("Add a user", {"name": "carol", "projectId": "team"})
    password = tab.dialog.locator("pre").inner_text()
    tab.page.keyboard.press("Escape")

    carol = visit(None).sign_in("carol", password)
    expect(carol.main.locator(".meter").first).to_contain_text("0 / 3")
    carol.go("launch")
    carol.click("Launch")
    expect(carol.status).to_have_text("Running")
    theirs = {
        "X-Auth-Token": carol.page.evaluate("import('./nova0/v1/page/api.js').then((api) => api.session.value.token)")
    }

    def make(kind: str, **wanted) -> str:
        path = f"/volume/v3/{kind}s"
        id = cloud.session.post(cloud.url + path, json={kind: wanted}, headers=theirs).json()[kind]["id"]
        wait_until(lambda: cloud.ask("GET", f"{path}/{id}")[kind]["status"] == "available", f"the {kind}")
        return id

    make("snapshot", volume_id=make("volume", size=1))
    others = cloud.ask("POST", "/volume/v3/volumes", {"volume": {"size": 1}})["volume"]["id"]
    tab.do("Role", {"projectId": "team", "roleId": "reader"}, tab.row("carol"))
    expect(tab.row("carol")).to_contain_text("team: reader")
    reader = visit(None).sign_in("carol", password)
    reader.go("servers")
    expect(reader.main.locator("button:not(th button), .menu")).to_have_count(0)

    tab.go("projects")
    tab.click("Delete", tab.row("team"))
    expect(tab.dialog).to_contain_text("volumes")
    tab.answer({"name": "teem"})
    expect(tab.dialog.get_by_role("alert")).to_have_text("The name does not match.")
    tab.answer({"name": "team"})
    expect(tab.row("team")).to_have_count(0)
    assert [one["id"] for one in cloud.ask("GET", "/volume/v3/volumes?all_tenants=1")["volumes"]] == [others]
    cloud.ask("DELETE", f"/volume/v3/volumes/{others}")  # A volume that stayed would keep its host from being drained.
    wait_until(lambda: not cloud.ask("GET", "/volume/v3/volumes?all_tenants=1")["volumes"], "the volume is deleted")
    expect(reader.page.get_by_role("button", name="Sign in")).to_be_visible()


def clouds_yaml(cloud, folder) -> dict[str, str]:
    """The environment in which clients find this cloud."""

    def entry(user: str) -> dict:
        auth = {"auth_url": f"{cloud.url}/identity/v3", "username": user, "password": cloud.password(user)}
        return {"auth": auth | {"project_name": user, "user_domain_id": "default", "project_domain_id": "default"}}

    (folder / "clouds.yaml").write_text(json.dumps({"clouds": {"nova0": entry("demo"), "nova0-admin": entry("admin")}}))
    programs = [os.path.dirname(sys.executable), os.environ.get("NOVA0_TEST_CLIENTS", ""), os.environ["PATH"]]
    names = {
        "OS_CLIENT_CONFIG_FILE": folder / "clouds.yaml",
        "HOME": folder,
        "NOVA0_STATE_PATH": cloud.controller.state,
    }
    return os.environ | {name: str(path) for name, path in names.items()} | {"PATH": ":".join(programs)}


@pytest.mark.full
def test_a_class_of_thirty_is_made_reset_and_expired(cloud, visit, tmp_path):
    tab = visit()
    tab.go("classes")
    tab.click("Create a class")
    tab.answer({"name": "os101", "names": "alice\ndemo"})
    expect(tab.dialog.get_by_role("alert")).to_contain_text("demo already exists")
    tab.answer({"names": "", "day": "2099-03-31"})
    expect(tab.dialog.get_by_role("row")).to_have_count(31)
    tab.answer()
    expect(tab.dialog.locator("pre")).to_be_visible(timeout=180_000)
    with tab.page.expect_download() as download:
        tab.answer()
    rows = [line.split(",") for line in download.value.path().read_text().splitlines()[1:]]
    assert len({password for *_, password in rows}) == 30 and rows[6][0] == "os101-07"
    expect(tab.page.locator(".toasts")).to_contain_text("Creating os101: done.", timeout=180_000)
    listed = subprocess.check_output(["nova0", "class", "list"], env=clouds_yaml(cloud, tmp_path), text=True)
    assert "os101" in listed and "2099-03-31" in listed

    student = visit(None).sign_in("os101-07", rows[6][2])
    expect(student.main.locator(".meter").first).to_contain_text("0 / 2")
    student.go("launch")
    student.click("Launch")
    expect(student.status).to_have_text("Running")
    tab.click("Reset", within=tab.row("os101-07"))
    expect(tab.dialog).to_contain_text("servers: 1")
    tab.answer()
    expect(student.main.locator("h1")).to_have_text("Server not found")
    expect(tab.page.locator(".toasts")).to_contain_text("Reset os101-07: done.")
    student.go("networks")
    expect(student.row("private")).to_have_count(1)

    tab.do("Expire now")
    expect(tab.page.locator(".toasts")).to_contain_text("Expire now: done.")
    student.try_password("os101-07", rows[6][2])
    expect(student.main.get_by_role("alert")).to_contain_text("expired")
    tab.do("Delete", {"name": "os101"})
    expect(tab.main).to_contain_text("No classes yet.", timeout=180_000)


def test_signing_in_and_out(cloud, visit):
    seed = os.urandom(20)
    rules = {"multi_factor_auth_rules": [["password", "totp"]]}
    user = cloud.ask(
        "POST", "/identity/v3/users", {"user": {"name": "dana", "password": "a long one", "options": rules}}
    )
    blob = {"type": "totp", "blob": base64.b32encode(seed).decode(), "user_id": user["user"]["id"]}
    cloud.ask("POST", "/identity/v3/credentials", {"credential": blob})
    member = named(cloud, "/identity/v3/roles", "member")["id"]
    for project in (cloud.project, named(cloud, "/identity/v3/projects", "demo")["id"]):
        cloud.ask("PUT", f"/identity/v3/projects/{project}/users/{user['user']['id']}/roles/{member}")

    tab, tokens = visit(None), set()
    tab.page.on("request", lambda request: tokens.add(request.headers.get("x-auth-token")))
    tab.try_password("dana", "another")
    expect(tab.main.get_by_role("alert")).to_contain_text("is wrong")
    tab.try_password("dana", "a long one")
    digest = hmac.digest(seed, struct.pack(">Q", int(time.time()) // 30), hashlib.sha1)
    tab.page.get_by_label("Passcode").fill(
        f"{(struct.unpack_from('>I', digest, digest[-1] & 15)[0] & 0x7FFFFFFF) % 10**6:06}"
    )
    tab.page.keyboard.press("Enter")
    with tab.page.expect_request(lambda request: "/limits" in request.url and len(tokens - {None}) == 3):
        tab.page.get_by_label("Project").select_option(label="demo")
    tab.page.reload()
    expect(tab.page.get_by_label("Project").locator(":checked")).to_have_text("demo")
    assert not tab.context.cookies() and "token" not in tab.page.evaluate("JSON.stringify(localStorage)")

    tab.page.get_by_role("button", name="Sign out").click()
    for token in tokens - {None}:
        check = partial(cloud.session.get, f"{cloud.url}/identity/v3/auth/tokens", headers={"X-Subject-Token": token})
        wait_until(lambda check=check: check().status_code == 404, "each of its tokens is taken back")


def test_a_server_is_moved_and_a_host_drained(cloud, visit):
    for server in cloud.ask("GET", "/v2.1/servers?all_tenants=1")["servers"]:
        cloud.delete(server["id"])
    running, stopped, tab = cloud.running("runs"), cloud.running("rests"), visit()
    tab.go("hosts")
    for server, name in ((running, "runs"), (stopped, "rests")):
        if cloud.server(server)["OS-EXT-SRV-ATTR:host"] != "lab3":
            tab.do(f"Migrate {name}", {"host": "lab3"})
        expect(tab.host("lab3").locator("li", has_text=name).locator(".status")).to_have_text("Running")
    cloud.ask("POST", f"/v2.1/servers/{stopped}/action", {"os-stop": None})

    expect(tab.host("lab3")).to_contain_text("Drivers: fake")
    tab.click("Drain", tab.host("lab3"))
    tab.dialog.get_by_label("--restart").check()
    with tab.page.expect_request("**/operations/drain") as sent:
        tab.answer()
    assert sent.value.post_data_json == {"host": "lab3", "restart": True}
    expect(tab.page.locator(".toasts")).to_contain_text("lab3 is empty.")

    def pools():
        return {one["status"] for one in cloud.ask("GET", "/volume/v3/os-services?host=lab3")["services"]}

    assert pools() == {"disabled"}
    wait_until(
        lambda: [cloud.server(one)["status"] for one in (running, stopped)] == ["ACTIVE", "SHUTOFF"], "as before"
    )
    tab.go("launch")
    expect(tab.main).to_contain_text("has the highest sum of weights")
    expect(tab.main.locator(".lines b")).to_have_count(2)
    tab.go("hosts")
    tab.click("Enable", tab.host("lab3"))
    expect(tab.host("lab3")).not_to_contain_text("Disabled")
    assert pools() == {"enabled"}


def test_a_server_is_moved_with_its_volume_and_a_new_host_gets_the_clouds_drivers(cloud, visit):
    server, tab = cloud.running("keeper"), visit()
    volume = cloud.ask("POST", "/volume/v3/volumes", {"volume": {"size": 1}})["volume"]["id"]

    def shown():
        return cloud.ask("GET", f"/volume/v3/volumes/{volume}")["volume"]

    wait_until(lambda: shown()["status"] == "available")
    cloud.ask("POST", f"/v2.1/servers/{server}/os-volume_attachments", {"volumeAttachment": {"volumeId": volume}})
    wait_until(lambda: shown()["status"] == "in-use")
    taken = {cloud.server(server)["OS-EXT-SRV-ATTR:host"], shown()["os-vol-host-attr:host"].partition("@")[0]}
    target = min({"lab1", "lab2", "lab3"} - taken)
    tab.page.reload()
    tab.go("hosts")
    tab.click("Migrate keeper")
    tab.dialog.get_by_label("Move its volumes too").check()
    tab.answer({"host": target})
    expect(tab.page.locator(".toasts")).to_contain_text("Migrate keeper: done.")
    assert cloud.server(server)["OS-EXT-SRV-ATTR:host"] == target
    assert shown()["os-vol-host-attr:host"].startswith(f"{target}@")

    token = {"token": "TOKEN", "simulated": False, "drivers": ["libvirt", "lxc"]}
    tab.page.route("**/join-tokens", lambda route: route.fulfill(json={"join_token": token}))
    tab.click("Add a host")
    expect(tab.dialog.locator("code")).to_have_text("sudo nova0 join --auto-drivers libvirt,lxc --daemon - <<< TOKEN")


@also_timed
def test_a_dead_host_turns_red_within_seven_seconds(cloud, visit, timed):
    tab = visit()
    tab.go("hosts")
    expect(tab.host("lab2").locator(".heading .badge")).to_have_text("Up")
    cloud.hosts[1].kill()
    began = time.monotonic()
    try:
        tab.page.locator(".card.bad[aria-label=lab2]").wait_for()
        print(f"red after {time.monotonic() - began:.1f} s")
        if timed:
            assert time.monotonic() - began < 7
        tab.go("overview")
        expect(tab.main).to_contain_text("nova0 evacuate-host lab2")
        tab.go("mesh")
        expect(tab.row("lab2/host")).to_contain_text("down")
        tab.go("doctor")
        expect(tab.main.locator(".card", has_text="All checks")).to_have_count(2)
    finally:
        cloud.hosts[1].start()
    expect(tab.main.locator(".card", has_text="All checks")).to_have_count(3)


@pytest.mark.full
def test_it_goes_on_where_it_was_when_the_controller_is_back(cloud, visit):
    tab = visit()
    tab.go("events/notifications")
    cloud.running("before-the-gap")
    expect(tab.main.get_by_role("row", name="before-the-gap")).to_have_count(2)
    tab.context.set_offline(True)
    cloud.controller.kill()
    expect(tab.page.locator("header .connection")).to_contain_text("Disconnected")
    cloud.controller.start()
    wait_until(lambda: len(cloud.up()) == HOSTS, "the hosts are back", timeout_s=90)
    cloud.running("in-the-gap")
    with tab.page.expect_request(lambda request: "last-event-id" in request.headers):
        tab.context.set_offline(False)
    expect(tab.main.get_by_role("row", name="in-the-gap")).to_have_count(2)
    tab.go("servers")
    expect(tab.row("in-the-gap")).to_contain_text("Running")


@pytest.mark.full
def test_what_each_screen_says_is_the_same_can_be_run(cloud, visit, tmp_path):
    server, tab, environment = cloud.running("same"), visit(), clouds_yaml(cloud, tmp_path)
    ways: dict[str, list[str]] = {"openstack": [], "nova0": [], "Python": []}
    for screen in (*SCREENS, *ADMIN_SCREENS, *(f"servers/{server}/{one}" for one in SERVER_TABS)):
        tab.go(screen)
        expect(tab.main.locator(".same")).to_contain_text("import openstack")
        for way, found in ways.items():
            found += tab.main.locator(f"[data-way={way}]").all_text_contents()
    clients = os.environ.get("NOVA0_TEST_CLIENTS") or pytest.skip("needs the stock client: scripts/test")
    # one process for all of openstack's lines: each of its own would take seconds to start
    lines = [line for text in ways["openstack"] for line in text.replace("\\\n", "").splitlines() if line[0] == "o"]
    each = (
        "import shlex, sys, openstackclient.shell as s\nfor l in sys.argv[1:]: assert not s.main(shlex.split(l)[1:]), l"
    )
    for words in (
        ["sh", "-ec", "\n".join(ways["nova0"])],
        [f"{clients}/python", "-c", each, *lines],
        [f"{clients}/python", "-c", "\n".join(ways["Python"])],
    ):
        done = subprocess.run(words, env=environment | {"OS_CLOUD": "nova0-admin"}, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
