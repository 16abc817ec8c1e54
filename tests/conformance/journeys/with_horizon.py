"""Horizon in Chromium: a member launches a server and deletes it; between the two, a member and an administrator open
every panel and all that is linked there. Its argument is Horizon's address, its input the entries of clouds.yaml."""

import html
import json
import re
import socket
import sys
import time
from urllib.parse import urljoin, urlsplit

from playwright.sync_api import Browser, Page, Response, expect, sync_playwright

from nova0.cli.cloud.cloud import Cloud

HORIZON = sys.argv[1]
WITHIN_MS = 180_000  # its first page compiles its styles
PANELS = {
    "nova0": {f"/project/{name}" for name in (
        "", "instances/", "images", "key_pairs", "server_groups", "network_topology/", "networks/", "routers/",
        "security_groups/", "floating_ips/",
    )},
    "nova0-admin": {
        "/admin/", "/admin/hypervisors/", "/admin/instances/", "/admin/flavors/", "/admin/networks/", "/admin/info/",
        "/identity/", "/identity/users/", "/identity/groups/", "/identity/roles",
    },
}  # fmt: skip
FORMS = {  # with what is typed into them; those of EDITS are sent as they are
    "/project/networks/create": {"net_name": "second", "subnet_name": "part", "cidr": "192.168.77.0/24"},
    "/project/routers/create/": {"name": "another"},
    "/project/security_groups/create/": {"name": "web"},
    "/project/security_groups/ID/add_rule/": {"port": "8080"},
    "/project/floating_ips/allocate/": {},
    "/project/images/ID/create/": {"name": "its-snapshot"},
    "/project/networks/ID/ports/create": {"name": "spare"},
    "/admin/networks/ID/ports/create": {"name": "admins"},
    "/admin/flavors/create/": {"name": "odd", "vcpus": "1", "memory_mb": "200", "disk_gb": "1"},
    "/admin/aggregates/create/": {"name": "row", "availability_zone": "east"},
    "/identity/create": {"name": "physics"},
    "/identity/users/create/": {"name": "ada", "password": "a long one", "confirm_password": "a long one"},
    "/identity/groups/create": {"name": "staff"},
    "/identity/application_credentials/create/": {"name": "robot"},
}
EDITS = re.compile(r"^(?!/admin/metadata_defs/).*/(update|update_defaults|manage_hosts|edit)/?(\?step=\w+)?$")
NOT_FOLLOWED = re.compile(r"^/(auth|static|i18n|settings)/")
skipped = {  # docs/reference/api-differences.md
    "/admin/rbac_policies/ID/update",  # Horizon's package lacks its template
    "/identity/ID/update_quotas/?step=update_quotas",  # it takes the SDK's `location` for the network's quotas
    "/admin/networks/ID/agents/add",  # it links there though the extension is not listed
    "/identity/application_credentials/success/",  # only for who has just made one
}
ID = re.compile(r"[0-9a-f]{8}-?[0-9a-f-]{24,27}")
ALERT = re.compile(r'<div class="alert alert-(?:danger|warning) alert-dismissable.*?<p>(.*?)</p>', re.DOTALL)
faults: list[str] = []
sent: set[str] = set()


def note(answer: Response) -> None:
    """Horizon does well without the name of an image's owner, and without an empty list of metadata definitions, on
    which it fails."""
    if answer.status == 403 and "/api/keystone/projects/" in answer.url:
        return
    if answer.status >= 400 and not ("/metadefs/" in answer.url and "max_workers must be" in answer.text()):
        faults.append(f"{answer.url}: {answer.status}")


def signed_in(browser: Browser, entry: dict) -> Page:
    page = browser.new_context(ignore_https_errors=True, viewport={"width": 1600, "height": 1200}).new_page()
    page.context.set_default_timeout(WITHIN_MS)
    page.goto(HORIZON)
    page.fill("#id_username", entry["auth"]["username"])
    page.fill("#id_password", entry["auth"]["password"])
    page.click("#loginBtn")
    page.wait_for_selector("#sidebar")
    page.on("response", note)
    return page


def launch(page: Page, name: str) -> None:
    page.goto(f"{HORIZON}/project/instances/")
    page.locator("#instances__action_launch-ng").click()
    page.fill("#name", name)
    for step, choice in (("Source", "tiny"), ("Flavor", "m1.tiny")):
        page.locator("#wizard-side-nav").get_by_text(step, exact=True).click()
        page.locator("tr:visible", has_text=choice).locator("button:visible").first.click()
    page.locator("button.finish").click()
    expect(page.locator(f"tr[data-display='{name}']")).to_contain_text("Running", timeout=WITHIN_MS)


def look_inside(page: Page, name: str) -> None:
    page.get_by_role("link", name=name, exact=True).click()
    page.get_by_role("link", name="Log", exact=True).click()
    expect(page.locator("pre.logs")).to_contain_text("fake", timeout=WITHIN_MS)
    page.get_by_role("link", name="Console", exact=True).click()
    expect(page.frame_locator("#console_embed").locator("canvas")).to_have_attribute("width", "320", timeout=60_000)


def delete(page: Page, name: str) -> None:
    page.goto(f"{HORIZON}/project/instances/")
    row = page.locator(f"tr[data-display='{name}']")
    row.locator(".multi_select_column label").click()
    page.click("#instances__action_delete")
    page.locator(".modal-footer .btn-danger").click()
    expect(page.get_by_text("Scheduled deletion")).to_be_visible(timeout=WITHIN_MS)
    expect(row).to_have_count(0, timeout=WITHIN_MS)


def furnish(admin: Cloud, demo: Cloud) -> None:
    """One of each kind that has a page of its own."""

    def make(who: Cloud, kind: str, **values: object) -> str:
        return who.post("network", f"/{kind}s", {kind: values})[kind]["id"]

    public = make(admin, "network", name="outside", **{"router:external": True})
    subnet = make(admin, "subnet", network_id=public, cidr="172.24.4.0/24", ip_version=4, enable_dhcp=False)
    skipped.add(f"/project/networks/subnets/{subnet}/detail")  # linked, but a member sees no external subnet
    make(demo, "router", name="out", external_gateway_info={"network_id": public})
    make(demo, "floatingip", floating_network_id=public)
    demo.post("compute", "/os-server-groups", {"server_group": {"name": "apart", "policies": ["anti-affinity"]}})
    admin.post("compute", "/os-aggregates", {"aggregate": {"name": "rack"}})
    admin.post("identity", "/groups", {"group": {"name": "class"}})


def send(page: Page, path: str, typed: dict[str, str]) -> None:
    page.goto(HORIZON + path)
    form = page.locator("#content_body form[method=POST i]").last
    if not form.count():
        faults.append(f"{path}: no form")
        return
    with page.expect_navigation():
        form.evaluate(
            "(form, typed) => { for (const name in typed) form.elements.namedItem(name).value = typed[name];"
            "HTMLFormElement.prototype.submit.call(form) }",
            typed,
        )
    alerts = page.locator(".alert-danger, .has-error .help-block").all_text_contents()
    faults.extend(f"sending {path}: {' '.join(one.split())}" for one in alerts if one.strip())
    sent.add(ID.sub("ID", path))


def walk(page: Page, expected: set[str], *refused: str) -> int:
    """Of links that differ only in their ids one is followed. Panels and what scripts draw are opened in the browser,
    the rest is fetched. Returns how many pages it were."""
    page.goto(f"{HORIZON}/project/")
    panels = page.locator("#sidebar a[href^='/']").evaluate_all("all => all.map(one => one.getAttribute('href'))")
    assert {one.rstrip("/") for one in expected} <= {one.rstrip("/") for one in panels}, panels
    waiting, seen = list(panels), set(refused)
    for path in waiting:
        if (kind := ID.sub("ID", path)) in seen or {path, kind} & skipped or NOT_FOLLOWED.search(path):
            continue
        seen.add(kind)
        if path in panels or path.startswith("/ngdetails/"):
            page.goto(HORIZON + path, wait_until="networkidle")
            text = page.content()
            alerts = page.locator(".alert-danger:visible").all_inner_texts()
        else:
            answer = page.request.get(HORIZON + path)
            text = answer.text()
            alerts = ALERT.findall(text) if answer.ok else [str(answer.status)]
        faults.extend(f"{path}: {' '.join(one.split())}" for one in alerts)
        for link in re.findall(r"""<a\s[^>]*?\bhref=["']([^"'#{\[]+)["']""", text):
            base = "/" if link.startswith("ngdetails/") else path
            if not urlsplit(link).scheme:
                waiting.append(re.sub(r"[?&]next=[^&]*", "", urljoin(base, html.unescape(link))))
        if (kind in FORMS or EDITS.search(kind)) and kind not in sent:
            send(page, path, FORMS.get(kind, {}))
    return len(seen) - len(refused)


def main() -> int:
    entries = json.load(sys.stdin)
    admin, demo = Cloud(entries["nova0-admin"]), Cloud(entries["nova0"])
    admin.sign_in()
    demo.sign_in()
    for _ in range(600):
        with socket.socket() as probe:
            if probe.connect_ex((urlsplit(HORIZON).hostname, urlsplit(HORIZON).port)) == 0:
                break
        time.sleep(0.2)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path="/usr/bin/chromium", args=["--no-sandbox"])
        page = signed_in(browser, entries["nova0"])
        launch(page, "by-horizon")
        assert [one["name"] for one in demo.get("compute", "/servers")["servers"]] == ["by-horizon"]
        look_inside(page, "by-horizon")
        furnish(admin, demo)
        pages = walk(page, PANELS["nova0"], "/identity/ID/detail/")  # which Horizon keeps for administrators
        pages += walk(signed_in(browser, entries["nova0-admin"]), PANELS["nova0-admin"])
        delete(page, "by-horizon")
        assert demo.get("compute", "/servers")["servers"] == []
    faults.extend(f"{path}: no page leads there" for path in FORMS.keys() - sent)
    print(f"{pages} pages, {len(sent)} forms sent, {len(faults)} faults", *faults, sep="\n")
    return int(bool(faults))


if __name__ == "__main__":
    sys.exit(main())
