"""The web UI accepts the files that users have, and offers what the declared drivers support."""

import re

import pytest
from playwright.sync_api import expect

from tests.aws.clouds import Account
from tests.foreign_images import ROOT, ova, piped, tar

HOST_OPTIONS = {"NOVA0_COMPUTE_DRIVER": "fake,tests.unit.virt.simulated_drivers:ArchiveBoxes"}


def choose(place, name, data):
    place.locator("[type=file]").set_input_files({"name": name, "mimeType": "application/octet-stream", "buffer": data})


def declare(cloud, tab, **container):
    """Change the declaration of the container driver as this tab receives it. Without changes, hide that driver."""
    simulated, boxes = cloud.ask("GET", "/nova0/v1/drivers")["drivers"]
    drivers = [simulated | {"vm_mode": "hvm"}, *([boxes | container] if container else [])]
    tab.page.route("**/nova0/v1/drivers", lambda route: route.fulfill(json={"drivers": drivers}))


def test_uploads_are_converted_or_refused_by_their_file_name(cloud, visit):
    tab = visit("demo")
    declare(cloud, tab)
    tab.go("images")
    choose(tab.main, "appliance.ova", ova("a.vmdk"))
    expect(tab.row("appliance")).to_contain_text(re.compile("Available.*Virtual machine.*qcow2.*Launch"))
    choose(tab.main, "template.tar.zst", piped("zstd", tar(ROOT)))
    expect(tab.row("template")).to_contain_text(re.compile("No host.*Container"))
    expect(tab.row("template")).not_to_contain_text("Launch")
    choose(tab.main, "dump.vma", b"VMA\0".ljust(4096, b"\0"))
    expect(tab.page.locator(".toasts")).to_contain_text(re.compile("dump.vma is .*vma extract"))
    expect(tab.row("dump")).to_have_count(0)
    expect(tab.main).not_to_contain_text("OCI")
    tab.go("launch")
    expect(tab.main).not_to_contain_text("Container")


@pytest.mark.parametrize("volumes", ["none", "socket"])
def test_a_container_is_offered_what_its_driver_declares(cloud, visit, volumes):
    tab, count = visit(), int(volumes != "none")
    declare(cloud, tab, volume_kind=volumes, operations=["pause", "serial_console", "cold_migration"])
    tab.go("images")
    choose(tab.main, f"{volumes}.tar.xz", piped("xz", tar(ROOT, "rootfs/")))
    tab.click("Launch", tab.row(volumes))
    expect(tab.main.locator("[name=kind][value=exe]")).to_be_checked()
    expect(tab.main.locator("[name=volumeGib]")).to_have_count(count)
    expect(tab.main.locator("[name=onVolume]")).to_have_count(0)
    tab.click("Launch")
    expect(tab.status).to_have_text("Running")
    expect(tab.card("Details")).to_contain_text("Container")
    expect(tab.card("Volumes")).to_have_count(count)
    expect(tab.main.get_by_role("link", name="console")).to_have_text(["Serial console"])
    expect(tab.main.get_by_role("link", name="Snapshots")).to_have_count(0)
    actions = tab.main.get_by_role("button", name=re.compile("Pause|Suspend|Rescue|snapshot"), include_hidden=True)
    expect(actions).to_have_text(["Pause"])
    tab.click("Migrate")
    expect(tab.dialog).to_contain_text("disk is copied")
    tab.click("Cancel", tab.dialog)
    tab.go("servers")
    expect(tab.row(f"{volumes}-1")).to_contain_text("Container")


@pytest.mark.parametrize("value", ["true", "spare"])
def test_an_instant_server_or_a_spare_is_requested(cloud, visit, value):
    change = [{"op": "add", "path": "/nova0_instant_protocol", "value": "1"}]
    headers = {"Content-Type": "application/openstack-images-v2.1-json-patch"}
    assert cloud.session.patch(f"{cloud.url}/image/v2/images/{cloud.image}", json=change, headers=headers).ok
    tab = visit()
    tab.go("launch")
    tab.main.get_by_role("radio", name="Instant").check()
    tab.main.get_by_label("Keep as a spare").set_checked(value == "spare")
    expect(tab.main.locator("[name=user_data]")).to_have_count(int(value != "spare"))
    tab.click("Launch")
    expect(tab.card("Properties")).to_contain_text(f"nova0:instant{value}")


def test_a_browser_alone_gives_an_access_key_and_fills_a_bucket(cloud, visit):
    tab = visit("demo")
    tab.go("keys")
    tab.click("Create an access key")
    shown = dict(re.findall(r"export AWS_(\w+)='?([^'\n]+)", tab.dialog.locator("pre").inner_text()))
    s3 = Account(shown["ENDPOINT_URL"], shown["ACCESS_KEY_ID"], shown["SECRET_ACCESS_KEY"], None).s3
    tab.click("Cancel", tab.dialog)
    tab.go("buckets")
    tab.do("Create a bucket", {"name": "homework"})
    tab.main.get_by_role("link", name="homework").click()
    name = "é #%41+?.txt"
    choose(tab.main, name, b"first")
    expect(tab.row(name)).to_be_visible()
    choose(tab.main, name, bytes(20 << 20))
    expect(tab.page.locator(".toasts")).to_contain_text("already exists")
    stored = s3.get_object(Bucket="homework", Key=name)
    assert (stored["Body"].read(), stored["ContentType"]) == (b"first", "text/plain")
    tab.go("buckets")
    tab.click("Delete")
    tab.answer()
    expect(tab.dialog).to_contain_text("not empty")
    tab.click("Cancel", tab.dialog)
    for screen, empty in (("buckets/homework", "No objects"), ("buckets", "No buckets"), ("keys", "No access keys")):
        tab.go(screen)
        tab.do("Delete")
        expect(tab.main).to_contain_text(empty)


@pytest.mark.parametrize("encoding", ["utf-16", "cp1252"])
def test_a_class_list_is_read_from_a_file_in_its_own_encoding(visit, encoding):
    tab = visit()
    tab.go("classes")
    tab.click("Create a class")
    choose(tab.dialog, "list.csv", "user;group\r\nzoë;blue\r\n".encode(encoding))
    tab.answer({"name": "filed"})
    expect(tab.dialog.get_by_role("cell", name="zoë")).to_be_visible()


def test_replication_is_offered_once_the_cloud_has_its_volume_type(cloud, visit):
    tab = visit()
    tab.go("launch")
    expect(tab.main.get_by_role("button", name="Launch")).to_be_visible()
    expect(tab.main.locator("[name=replicated]")).to_have_count(0)
    kind = {"name": "replicated", "extra_specs": {"replication_enabled": "<is> True"}}
    cloud.ask("POST", "/volume/v3/types", {"volume_type": kind})
    tab.page.reload()
    tab.main.locator("[name=replicated]").check()
    tab.main.locator("[name=name]").fill("kept")
    tab.click("Launch")
    expect(tab.card("Details")).to_contain_text("ReplicatedYes")
    tab.click("Add a volume")
    with tab.page.expect_request(lambda one: one.method == "POST" and one.url.endswith("/volumes")) as sent:
        tab.answer()
    assert sent.value.post_data_json["volume"]["volume_type"] == "replicated"
    tab.page.reload()  # This cloud has no pool for the type, so the dialog stays open.
    tab.go("volumes")
    tab.click("Add a volume")
    tab.dialog.locator("[name=replicated]").check()
    tab.answer({"name": "mirrored"})
    expect(tab.row("mirrored")).to_contain_text("Replicated")
    tab.go("servers")
    expect(tab.row("kept")).to_contain_text("Yes")


def test_the_page_of_a_container_with_a_root_volume_offers_what_a_container_has(cloud, visit):
    tab = visit()
    tab.go("launch")
    tab.main.get_by_text("More options").click()
    tab.main.locator("[name=onVolume]").check()
    tab.click("Launch")
    expect(tab.status).to_have_text("Running")
    expect(tab.card("Volumes")).to_contain_text("/dev/vda")
    server = cloud.ask("GET", f"/v2.1/servers/{re.search('[0-9a-f-]{36}', tab.page.url)[0]}")["server"]
    action = {"os-set_image_metadata": {"metadata": {"hw_vm_mode": "exe"}}}
    cloud.ask("POST", f"/volume/v3/volumes/{server['os-extended-volumes:volumes_attached'][0]['id']}/action", action)
    tab.page.reload()
    expect(tab.card("Details")).to_contain_text("KindContainer")
    tab.click("Resize")
    expect(tab.dialog).to_contain_text("keeps its size")
