"""The load balancer screen, in Chromium."""

import pytest
from playwright.sync_api import expect

from tests.ui.browsers import SCREENS
from tests.vm.test_balancer_tls import FIRST, SECOND

API = "/load-balancer/v2/lbaas"


def reader_of(cloud, visit, project_id):
    user = cloud.ask("POST", "/identity/v3/users", {"user": {"name": "rita", "password": "only-reads-1"}})["user"]
    [role] = cloud.ask("GET", "/identity/v3/roles?name=reader")["roles"]
    cloud.ask("PUT", f"/identity/v3/projects/{project_id}/users/{user['id']}/roles/{role['id']}")
    return visit(None).sign_in("rita", "only-reads-1")


def test_a_load_balancer_is_created_changed_and_deleted(cloud, visit):
    for name in ("web1", "web2"):
        cloud.running(name)
    cloud.ask("POST", "/nova0/v1/lan", {"lan": {"first": "192.0.2.200", "last": "192.0.2.209", "cidr": "192.0.2.0/24"}})
    tab = visit()
    tab.go("balancers")
    tab.click("Create a load balancer")
    tab.answer({"name": "web"})
    expect(tab.dialog).to_contain_text("at least one server")
    for label in ("Forward to web1", "Connect to the LAN"):
        tab.dialog.get_by_label(label).check()
    for ports, message in (("80/ftp", "is not a port"), ("80, 80", "port 80")):
        tab.answer({"ports": ports})
        expect(tab.dialog.get_by_role("alert")).to_contain_text(message)
    tab.answer({"ports": "80:8080/http", "check_path": "/healthz"})
    expect(tab.row("web1")).to_contain_text("Healthy")
    [created] = cloud.ask("GET", f"{API}/overviews")["overviews"]
    [member] = created["members"]
    assert (created["listeners"][0]["protocol"], member["protocol_port"]) == ("HTTP", 8080)
    expect(tab.main).to_contain_text(created["lan_address"])

    reader = reader_of(cloud, visit, created["project_id"])
    for screen in ("balancers", f"balancers/{created['id']}"):
        reader.go(screen)
        expect(reader.main).to_contain_text("Healthy")
        expect(reader.main.locator("button:not(th button), .menu")).to_have_count(0)
    tab.do("Add a server", {"server": "web2"})
    expect(reader.row("web2")).to_contain_text("Healthy")
    cloud.ask("PUT", f"{API}/pools/{member['pool_id']}/members/{member['id']}", {"member": {"admin_state_up": False}})
    expect(reader.row("web1")).to_contain_text("Offline")
    tab.do("Remove", within=tab.row("web1"))
    expect(reader.row("web1")).to_have_count(0)
    tab.do("Delete")
    expect(tab.main).to_contain_text("No load balancers yet")
    expect(reader.main.get_by_role("alert")).to_contain_text(created["id"])
    expect(reader.row("web2")).to_have_count(0)


@pytest.mark.full
def test_one_form_adds_https_and_renews_the_certificate(cloud, visit):
    def submit(**files):
        for name, data in files.items():
            file = {"name": f"{name}.pem", "mimeType": "text/plain", "buffer": data}
            tab.dialog.locator(f"[name={name}]").set_input_files(file)
        tab.answer()

    def listener():
        expect(tab.dialog).to_have_count(0)
        [found] = cloud.ask("GET", f"{API}/listeners?protocol=TERMINATED_HTTPS")["listeners"]
        return found

    cloud.running("shop1")
    tab = visit()
    tab.go("balancers")
    tab.click("Create a load balancer")
    tab.dialog.get_by_label("Forward to shop1").check()
    tab.answer({"name": "shop", "ports": "80:8080"})
    tab.click("Set up HTTPS")
    submit(certificate=b"text")
    expect(tab.dialog).to_contain_text("Choose a PEM file")
    submit(certificate=FIRST.certificate.encode("utf-16"), key=SECOND.pem.removeprefix(SECOND.certificate).encode())
    expect(tab.dialog).to_contain_text("certificate.pem for TLS. The private key does not match")
    submit(key=FIRST.pem.removeprefix(FIRST.certificate).encode())
    first = listener()
    expect(tab.main.get_by_role("row").filter(has_text="443/https")).to_contain_text("8080")
    tab.click("Set up HTTPS")
    submit(certificate=SECOND.pem.encode())
    assert listener()["default_tls_container_ref"] != first["default_tls_container_ref"]
    assert cloud.ask("GET", "/key-manager/v1/secrets")["total"] == 0
    tab.do("Delete")


@pytest.mark.full
def test_only_its_own_screen_calls_the_api_and_reports_that_it_is_disabled(cloud, visit):
    cloud.controller.end()
    cloud.controller.options["NOVA0_API__ENABLED_APIS"] = "compute,identity,image,network,volume,mesh"
    cloud.controller.start()
    tab, requests = visit(None), []
    tab.page.on("request", lambda request: requests.append(request.url))
    tab.sign_in("demo", cloud.password("demo"))
    for screen in sorted(set(SCREENS) - {"balancers"}):
        tab.go(screen)
    assert requests and not [url for url in requests if "balancer" in url]
    tab.go("balancers")
    expect(tab.main).to_contain_text("Load balancers are disabled")
    expect(tab.main.get_by_role("button")).to_have_count(0)
