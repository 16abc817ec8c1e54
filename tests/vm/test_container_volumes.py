"""A new volume gets the files that an OCI image has at its path."""

import os

import pytest

from tests import oci
from tests.vm.hosts import run
from tests.vm.mixed_lab import MixedLab
from tests.vm.test_operations import RealCloud

pytestmark = [pytest.mark.root, oci.needs_tools]


@pytest.fixture(scope="module")
def lab(switch, tiny_image, tmp_path_factory):
    lab, directory = MixedLab(switch, None, tiny_image.manifest.parent, 1, "lxc"), tmp_path_factory.mktemp("registry")
    (extra := directory / "extra").mkdir()
    (extra / "plugins").mkdir(0o750)
    (extra / "plugins/a").write_text("default")
    (extra / "link").symlink_to("/etc/passwd")
    os.link(extra / "plugins/a", extra / "same")
    os.chown(extra / "plugins", 1000, 7)
    image = oci.build(directory, extra)
    run("umoci", "config", "--image", image, "--config.volume=/var/state")
    lab.app = f"docker://{lab.first.address}:5443/app"
    lab.options["SSL_CERT_FILE"] = str(oci.certificate(directory, lab.first.address))
    try:
        with oci.registry(directory, f"{lab.first.address}:5443", lab.first.namespace, {"app": image}):
            lab.start()
            lab.nova0("lab1", "image", "add", lab.app, "--registry-user", oci.USER, said=oci.PASSWORD)
            yield lab
    finally:
        lab.end()


def test_a_new_volume_gets_the_images_files_once_unless_nocopy_is_given(lab):
    for name in ("site", "blank", "later"):
        lab.do("volume", "create", name, 1)
    lab.launch(lab.app, "app", "--volume", "site:/www", "--volume", "blank:/extra:nocopy")
    assert lab.shell("app", "ls -A /www /extra; cat /www/index.html; stat -c %u:%g /www; ls -d /var/state").split() == [
        *("/extra:", "/www:", "index.html", "hello", "1000:1001", "/var/state")
    ]
    lab.shell("app", "rm /www/index.html")
    lab.do("volume", "detach", "blank")
    lab.do("volume", "attach", "later", "app", "--path", "/extra")
    lab.do("restart", "app")
    assert lab.shell("app", "ls -A /www") == ""  # The check of the file system has not added lost+found either.
    script = "cd /extra; touch new; stat -c '%u:%g %a' plugins; stat -c %h same; readlink link; cat plugins/a"
    assert lab.shell("app", script).split() == ["1000:7", "750", "2", "/etc/passwd", "default"]
    lab.do("volume", "detach", "later")
    lab.do("volume", "attach", "later", "app", "--path", "/other")
    assert lab.shell("app", "cat /other/same") == "default"


@pytest.mark.full
def test_an_interrupted_copy_is_repeated_and_the_volume_can_be_read_only(lab, root_filesystems):
    lab.do("image", "add", root_filesystems["exe"], "--name", "tiny")  # RealCloud looks for this image.
    lab.do("volume", "create", "part", 1)
    lab.launch(lab.app, "copier", "--volume", "part:/extra")
    # This is the state after the host has moved only some of the copied files into place.
    lab.shell("copier", "cd /extra; mkdir .nova0-new; touch .nova0-new/same; rm same link")
    lab.do("restart", "copier")
    assert lab.shell("copier", "cd /extra; ls -A; cat same").split() == ["link", "plugins", "same", "default"]

    lab.do("volume", "detach", "part")
    with lab.first.inside():
        api = RealCloud(lab)
        [(volume,)] = api.sql("SELECT id FROM volume WHERE name = 'part'")
        api.request("POST", f"/volume/v3/volumes/{volume}/action", {"os-update_readonly_flag": {"readonly": True}})
    lab.do("volume", "attach", "part", "copier", "--path", "/other")
    assert lab.shell("copier", "cat /other/same; touch /other/new 2>&1; true").endswith("Read-only file system")
