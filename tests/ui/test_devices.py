"""The web UI shares character devices, and allows and switches nesting."""

import re

import pytest
from playwright.sync_api import expect

from tests.ui.conftest import Site
from tests.ui.test_files_and_kinds import ROOT, choose, piped, tar
from tests.ui.test_home_lab import launch

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def cloud(tmp_path_factory, quiet_network):
    site = Site(tmp_path_factory.mktemp("ui"), 2, NOVA0_COMPUTE_DRIVER="fake,tests.ui.drivers:Containers")
    try:
        yield site.start()
    finally:
        site.stop()


def test_an_administrator_allows_nesting_and_a_gpu_and_a_member_switches_them(cloud, visit):
    admin, tab = visit(), visit("demo")
    admin.go("shares")
    admin.do("Allow nesting", {"project_id": "demo"})
    admin.do("Create a share", {"name": "gpu", "source": "/dev/dri/renderD128", "project_id": "demo"})
    expect(admin.row("gpu")).to_contain_text("Character device")
    tab.go("images")
    choose(tab.main, "debian.tar.xz", piped("xz", tar(ROOT)))
    expect(tab.row("debian")).to_contain_text("Container")

    tab.go("launch")
    tab.main.get_by_role("radio", name=re.compile("^Container")).check()
    for name in ("nesting", "gpu"):
        tab.main.get_by_role("checkbox", name=name).check()
    expect(tab.main.get_by_label(re.compile("Path of nesting|read-only"))).to_have_count(0)
    server = launch(cloud, tab)["id"]
    expect(tab.row("gpu")).to_contain_text("/dev/dri/renderD128")
    expect(tab.row("nesting")).to_contain_text("Docker and Podman")
    expect(tab.card("Shares")).to_contain_text(re.compile("detached: gpu$"))

    tab.click("Detach", tab.row("nesting"))
    tab.dialog.get_by_label("Restart the server now").check()
    tab.answer()
    expect(tab.row("nesting")).to_have_count(0)
    tab.click("Attach a share")
    expect(tab.dialog.locator("[name=path], [name=read_only]")).to_have_count(0)
    tab.dialog.get_by_label("Restart the server now").check()
    tab.answer()
    expect(tab.row("nesting")).to_be_visible()
    cloud.delete(server)
    admin.do("Delete", within=admin.row("nesting"))
    expect(admin.row("nesting")).to_have_count(0)
