"""One form launches a server for each student, shows each failure, and can be repeated."""

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect

from tests.waiting import wait_until

CLASS = "操作系统@1"


def test_a_repeated_launch_serves_only_the_student_who_failed(cloud, visit):
    common = {"role": "member", "email": "", "password": "long enough", "expires": None}
    students = [
        common | {"user": name, "project": name, "quotas": {"instances": limit}}
        for name, limit in (("ada", 2), ("bob", 0))
    ]
    id = cloud.ask("POST", "/nova0/v1/operations/create-class", {"name": CLASS, "students": students})["operation"][
        "id"
    ]
    wait_until(lambda: cloud.ask("GET", f"/nova0/v1/operations/{id}")["operation"]["status"] == "done", "the class")
    cloud.ask("POST", "/v2.1/os-keypairs", {"keypair": {"name": "teacher"}})

    tab = visit()
    tab.go("classes")
    tab.main.get_by_role("link", name="Launch for each student").click()
    expect(tab.main.locator("h1")).to_contain_text(CLASS)
    expect(tab.main.get_by_role("group", name="SSH key")).to_have_count(0)
    tab.main.locator("[name=name]").fill("homework")
    tab.click("Launch")
    expect(tab.row("ada")).to_contain_text("Launched")
    expect(tab.row("bob")).to_contain_text("Quota exceeded")
    expect(tab.card("Last launch").get_by_role("alert")).to_contain_text("1 of 2")
    assert not Axe().run(tab.page).response["violations"]

    later = visit()
    later.go("classes")
    later.main.get_by_role("link", name="1 of 2").click()
    expect(later.row("bob")).to_contain_text("Quota exceeded")

    [bob] = cloud.ask("GET", "/identity/v3/projects?name=bob")["projects"]
    cloud.ask("PUT", f"/nova0/v1/quotas/{bob['id']}", {"limits": {"instances": 2}})
    tab.go("classes")
    tab.main.get_by_role("link", name="Launch for each student").click()
    tab.click("Launch")
    expect(tab.row("bob")).to_contain_text("Launched")
    expect(tab.row("ada")).to_contain_text("Already exists")
    servers = cloud.ask("GET", "/v2.1/servers/detail?all_tenants=1")["servers"]
    assert [(one["name"], one["status"], one["key_name"]) for one in servers] == [("homework", "ACTIVE", None)] * 2
    assert len({one["tenant_id"] for one in servers}) == 2 and all(one["addresses"] for one in servers)

    student = visit(None).sign_in("bob", common["password"])
    student.go(tab.page.url.partition("#/")[2])
    expect(student.main.get_by_role("alert")).to_have_text("This page is for administrators.")

    [server] = (one for one in servers if one["tenant_id"] == bob["id"])
    tab.go("overview")
    expect(tab.card("Servers")).to_contain_text("bob")
    tab.go(f"servers/{server['id']}")
    expect(tab.card("Details")).to_contain_text("bob")
    expect(tab.card("Connect")).to_contain_text(f"nova0 shell {server['id']}")

    cloud.ask("POST", "/v2.1/os-keypairs", {"keypair": {"name": "laptop", "user_id": server["user_id"]}})
    student.go(f"servers/{server['id']}")
    student.do("Rebuild")
    expect(student.card("Details")).to_contain_text("laptop")
