"""The page when something comes between: a sign-out, a failure, a stranger's image."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import expect

from tests.waiting import wait_until

HOST_OPTIONS = {"NOVA0_FAKE__FAIL": "start:bad*"}


@pytest.fixture(scope="module")
def server(cloud) -> str:
    return cloud.running("one")


def held(tab, pattern: str, after: int = 0) -> list:
    """Requests for that address but GET, which wait once `after` of them have passed."""
    waiting, passed = [], []

    def hold(route) -> None:
        if route.request.method == "GET":
            route.continue_()
        elif len(passed) < after:
            passed.append(route.continue_())
        else:
            waiting.append(route)

    tab.page.route(re.compile(pattern), hold)
    return waiting


def test_work_ends_with_its_session_and_the_page_follows_what_becomes_of_the_next(cloud, visit):
    tab = visit()
    for number in range(3):
        cloud.ask("POST", "/identity/v3/projects", {"project": {"name": f"early-{number}", "nova0:class": "early"}})
    waiting = held(tab, "/identity/v3/projects/[^/]+$", after=1)
    tab.go("classes")
    tab.click("Expire now")  # The browser sends one request for each student.
    tab.answer()
    wait_until(lambda: tab.page.title() and waiting, "the second student's turn", timeout_s=90)
    tab.click("Close", tab.dialog)
    tab.page.get_by_label("Project").select_option(label="demo")
    expect(tab.page.locator(".toasts")).to_contain_text("is still running")
    expect(tab.page.get_by_label("Project").locator(":checked")).to_have_text("admin")

    tab.click("Sign out", tab.page.locator("header"))
    with tab.page.expect_event("requestfailed", lambda request: request.method == "PATCH"):
        tab.answer()
    expect(tab.page.get_by_role("button", name="Sign in")).to_be_visible()
    assert "early" not in tab.page.content()
    tab.sign_in("demo", cloud.password("demo"))
    expect(tab.main.locator("h1")).to_have_text("Overview")

    [user], [project], [reader], [member] = (
        cloud.ask("GET", f"/identity/v3/{kind}?name={name}")[kind]
        for kind, name in (("users", "demo"), ("projects", "demo"), ("roles", "reader"), ("roles", "member"))
    )
    tab.go("launch")
    for method, role in (("PUT", reader), ("DELETE", member)):
        cloud.ask(method, f"/identity/v3/projects/{project['id']}/users/{user['id']}/roles/{role['id']}")
    cloud.ask("POST", "/v2.1/flavors", {"flavor": {"name": "news", "ram": 1, "vcpus": 1, "disk": 1}})  # for its stream
    expect(tab.main).to_contain_text("read-only access")

    token = tab.page.evaluate("JSON.parse(sessionStorage['nova0:/:session']).token")
    assert cloud.session.delete(f"{cloud.url}/identity/v3/auth/tokens", headers={"X-Subject-Token": token}).ok
    tab.page.evaluate("location.hash = '#/keys'")
    expect(tab.main).to_contain_text("Your session has ended")


def test_no_failure_is_lost_or_stays_for_ever(server, visit):
    tab = visit()
    tab.page.route("**/os-keypairs", lambda route: route.abort(), times=1)
    tab.go("keys")
    expect(tab.main.get_by_role("alert")).to_contain_text("is unreachable")
    expect(tab.main).to_contain_text("No keys yet.")

    tab.go(f"servers/{server}")
    waiting = held(tab, f"/servers/{server}$")
    tab.click("Rename")
    tab.answer()
    wait_until(lambda: tab.page.title() and waiting, "it is asked for", timeout_s=90)
    tab.click("Close", tab.dialog)
    expect(tab.dialog).to_have_count(0)
    waiting[0].fulfill(status=409, json={"conflictingRequest": {"message": "not now"}})
    expect(tab.page.locator(".toasts")).to_contain_text("not now")


def test_no_other_image_takes_the_place_of_the_one_that_was_meant(cloud, visit):
    def image(name: str, **more) -> str:
        made = cloud.ask(
            "POST", "/image/v2/images", {"name": name, "disk_format": "raw", "container_format": "bare"} | more
        )
        kind = {"Content-Type": "application/octet-stream"}
        assert cloud.session.put(f"{cloud.url}/image{made['file']}", data=bytes(512), headers=kind).ok
        return made["id"]

    [demo] = cloud.ask("GET", "/identity/v3/projects?name=demo")["projects"]
    image("blank", owner=demo["id"])
    theirs, gone = image("theirs", owner=demo["id"], visibility="private"), image("gone")
    body = {"server": cloud.boot_body("orphan")["server"] | {"imageRef": gone}}
    server = cloud.rested(cloud.ask("POST", "/v2.1/servers", body)["server"]["id"])["id"]
    cloud.ask("DELETE", f"/image/v2/images/{gone}")

    tab = visit()
    tab.go(f"launch/{theirs}")
    choice = tab.main.get_by_role("group", name="Image")
    expect(choice.locator("[name=image]:checked")).to_have_value(theirs)
    assert {"blank", "blank (from another project)"} < set(choice.locator(".tile b").all_inner_texts())
    tab.go(f"servers/{server}")
    tab.click("Rebuild")
    expect(tab.dialog.locator("select")).to_have_value("")


def test_what_has_gone_wrong_with_a_server_is_shown(cloud, server, visit):
    """The last of this file: its host stays dead."""
    bad, tab = cloud.rested(cloud.boot("bad"))["id"], visit()
    expect(tab.main).to_contain_text("server never started")
    tab.go(f"servers/{bad}")
    expect(tab.main.get_by_role("button", name=re.compile("Stop|Hard restart"), include_hidden=True)).to_have_count(0)

    cloud.ask("POST", f"/v2.1/servers/{server}/action", {"resize": {"flavorRef": "2"}})
    tab.go(f"servers/{server}")
    tab.click("Revert")
    expect(tab.dialog).to_contain_text("will be lost")
    tab.answer()
    expect(tab.status).to_have_text("Running")

    tab.go("servers")
    cloud.hosts[0].kill()
    expect(tab.row("one")).to_contain_text("host is down")
    tab.go(f"servers/{server}")
    tab.click("Stop")
    tab.main.get_by_role("link", name="The last action failed: Stop").click()
    expect(tab.main.locator("td.prose")).to_contain_text("lab1")
