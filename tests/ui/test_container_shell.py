"""The web UI uploads saved images, and opens a shell in a real system container."""

import json
import re

import pytest
from playwright.sync_api import expect

from tests.foreign_images import tar
from tests.saved_images import LAYERS, config, legacy
from tests.ui.browsers import Tab, chromium
from tests.ui.test_files_and_kinds import choose
from tests.ui.test_real_guest import at_prompt, open_console
from tests.vm.conftest import capability_cache, root_filesystems, switch, tiny_image  # noqa: F401 - fixtures
from tests.vm.mixed_lab import MixedLab

pytestmark = [pytest.mark.root, pytest.mark.full]


@pytest.fixture(scope="module")
def lab(switch, capability_cache, tiny_image):  # noqa: F811
    made = MixedLab(switch, capability_cache, tiny_image.manifest.parent, hosts=1, drivers="lxc")
    try:
        made.start("--public", made.first.address)
        yield made
    finally:
        made.end()


@pytest.fixture
def tab(lab, switch, tmp_path):  # noqa: F811
    facts = json.loads(lab.do("page", "--password", "--json"))
    with chromium(switch.host().namespace, tmp_path) as browser:
        opened = Tab(browser, facts["url"], ignore_https_errors=True)
        yield opened.sign_in(facts["user"], facts["password"])
        opened.close()


def test_the_shell_tab_needs_no_login_and_the_serial_console_keeps_its_prompt(lab, tab, root_filesystems):  # noqa: F811
    lab.do("image", "add", root_filesystems["exe"], "--name", "tiny-container")
    server = json.loads(lab.do("launch", "tiny-container", "box", "--network", "none", "--json"))["id"]
    tab.go(f"servers/{server}")
    open_console(tab, "Shell")
    rows = tab.main.locator(".xterm-rows")
    at_prompt(tab, "#", "echo $(whoami) $((6*7)) $(stty size | cut -d' ' -f1) lines")
    expect(rows).to_contain_text(f"root 42 {rows.locator('> div').count()} lines")
    at_prompt(tab, "#", "exit")
    expect(tab.main.get_by_role("button", name="Reconnect")).to_be_visible()
    open_console(tab, "Serial console")
    expect(rows).to_contain_text("login:")
    lab.shell("box", "true")
    tab.go(f"servers/{server}/history")
    expect(tab.row("Shell")).to_have_count(2)


def test_each_image_of_a_saved_archive_is_uploaded_under_its_tag(tab):
    layers = (*LAYERS, tar({"big": {"uid": 197609}}))
    tab.go("images")
    choose(tab.main, "both.tar", tar(legacy({config(layers): ["app:1"], config(layers, "/b"): ["db:2"]}, layers)))
    for name in ("app:1", "db:2"):
        row = tab.main.get_by_role("row").filter(has_text=name)
        expect(row).to_contain_text(re.compile("such as /big.*Available.*OCI container"), timeout=60_000)
