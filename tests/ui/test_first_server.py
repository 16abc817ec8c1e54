"""From a new cloud to a real, custom-sized server on the LAN, using only the browser."""

import json
import os
import re
import shlex

import pytest
from playwright.sync_api import expect

from tests.ui.browsers import Tab, chromium, firefox
from tests.vm.conftest import capability_cache, tiny_image  # noqa: F401 - fixtures
from tests.vm.hosts import Switch, run
from tests.vm.test_everyday import WEB_SERVER, fetch
from tests.vm.test_everyday import lab as lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.full]


@pytest.fixture
def switch():
    made = Switch(f"n0b{os.getpid()}")
    yield made
    made.close()


@pytest.mark.parametrize("browser_in", [chromium, pytest.param(firefox, marks=pytest.mark.long)])
def test_a_server_on_the_lan(browser_in, lab, switch, tmp_path):
    lab.start("--public", lab.first.address)
    with browser_in(switch.host().namespace, tmp_path) as browser:

        def signed_in(*options):
            facts = json.loads(lab.nova0("lab1", "ui", "--password", "--json", *options))
            return Tab(browser, facts["url"], ignore_https_errors=True).sign_in(facts["user"], facts["password"])

        admin = signed_in("--admin")
        admin.go("external")
        admin.do("Set the address range", {"first": "10.77.0.200", "last": "10.77.0.209"})
        admin.close()

        tab = signed_in()
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(tmp_path / "key"))
        tab.go("launch")
        tab.do("Import a public key", {"name": "laptop", "public_key": (tmp_path / "key.pub").read_text()})
        expect(tab.card("Summary")).to_contain_text("laptop")
        for tile in ("tiny", "Custom", "LAN"):
            tab.main.get_by_role("radio", name=re.compile(f"^{tile}")).check()
        for name, value in {"name": "web", "vcpus": "2", "ram": "200", "disk": "2", "user_data": WEB_SERVER}.items():
            tab.main.locator(f"[name={name}]").fill(value)
        tab.click("Launch")
        expect(tab.status).to_have_text("Running", timeout=180_000)
        command = tab.card("Connect").locator(".copyable code")
        expect(command).to_have_text("ssh root@10.77.0.201")
        wait_until(lambda: fetch(switch, "10.77.0.201") == "hello\n", "the LAN reaches the server", timeout_s=180)

        options = f"-F none -i {tmp_path}/key -o StrictHostKeyChecking=no -o UserKnownHostsFile={tmp_path}/known"
        program, destination = shlex.split(command.inner_text())
        ssh = ("ip", "netns", "exec", lab.hosts["lab2"].namespace, program, *options.split(), destination)
        assert run(*ssh, "cat >/var/www/news.html; nproc", given="copied\n") == "2\n"
        assert fetch(switch, "10.77.0.201", "/news.html") == "copied\n"
        expect(tab.main.locator(".chart .line").first).to_have_attribute("d", re.compile("M.*L"))
        tab.do("Delete")
        expect(tab.main.locator("h1")).to_have_text("Server not found")
        tab.close()
