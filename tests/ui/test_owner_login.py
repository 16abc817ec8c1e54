"""After `nova0 up`, the user admin launches where the commands do, and with their SSH key."""

import pytest
from playwright.sync_api import expect

from nova0.cli.cloud import seed
from tests.machine import fake_cloud
from tests.ui.browsers import Tab


@pytest.fixture(scope="module")
def machine(tmp_path_factory, quiet_network):
    with fake_cloud(tmp_path_factory.mktemp("owner")) as made:
        yield made


@pytest.fixture
def sign_in(machine, browser):
    facts, tabs = machine.json("ui", "--admin", "--password"), []

    def opened() -> Tab:
        tabs.append(Tab(browser, facts["url"]))
        return tabs[-1].sign_in(facts["user"], facts["password"])

    yield opened
    for tab in tabs:
        tab.close()


def test_the_owner_launches_in_the_project_and_with_the_key_of_the_commands(machine, sign_in):
    tab = sign_in()
    expect(tab.page.get_by_role("link", name="Hosts", exact=True)).to_be_visible()
    tab.go("launch")
    expect(tab.main.locator("[data-way=nova0]")).to_contain_text("export OS_CLOUD=nova0\nnova0 launch")
    tab.main.locator("[name=name]").fill("wiki")
    tab.click("Launch")
    expect(tab.status).to_have_text("Running")
    expect(tab.main.locator("[data-way=nova0]")).to_contain_text("export OS_CLOUD=nova0\n")
    tab.go("hosts")
    expect(tab.main.locator("[data-way=nova0]")).to_contain_text("export OS_CLOUD=nova0-admin")
    demo, admin = machine.cloud("nova0"), machine.cloud()
    [server] = demo.pages("compute", "/servers/detail", "servers")
    assert (server["name"], server["key_name"]) == ("wiki", "nova0")
    assert len({one.get("compute", "/os-keypairs/nova0")["keypair"]["fingerprint"] for one in (demo, admin)}) == 1
    assert admin.get("identity", f"/users/{admin.user_id}")["user"]["default_project_id"] == admin.project_id


def test_the_next_start_adds_a_missing_key_and_keeps_the_chosen_project(machine, sign_in):
    admin = machine.cloud()
    admin.delete("compute", "/os-keypairs/nova0")
    gone = {"user": {seed.WEB_UI_PROJECT: "a-deleted-project"}}
    admin.ask("PATCH", "identity", f"/users/{admin.user_id}", json=gone)
    machine.run("down")
    machine.run("up", "--daemon")
    tab = sign_in()
    expect(tab.page.locator("header select :checked")).to_have_text("admin")
    tab.go("keys")
    expect(tab.row("nova0")).to_be_visible()


def test_ui_leads_to_the_owners_login_but_adds_no_line_for_scripts(machine):
    assert "sign in as admin: `nova0 ui --admin --password`" in machine.run("ui").stdout
    lines = machine.run("ui", "--password").stdout.splitlines()
    assert [line.partition(":")[0] for line in lines] == ["http", "user", "password", "from another machine"]
