"""A plan saves real guests to an S3 server or to USB disks, and brings them back after the loss of every machine."""

import json
import shutil
from contextlib import ExitStack

import pytest

from tests import ceph, destinations
from tests.machine import drill_text
from tests.vm.mixed_lab import MixedLab

pytestmark = [pytest.mark.root, pytest.mark.full, pytest.mark.timeout(1800)]
FILES = {"vm": "/root/data", "box": "/root/data /data/data"}


@pytest.fixture
def lab(switch, capability_cache, tiny_image, root_filesystems):
    made = MixedLab(switch, capability_cache, tiny_image.manifest.parent, hosts=1, drivers="libvirt,lxc")
    cluster = ceph.Cluster(host="10.77.0.1", inside=("ip", "netns", "exec", switch.namespace))
    try:
        made.gateway = ceph.Gateway(cluster)
        made.options |= {"AWS_ACCESS_KEY_ID": made.gateway.access_key, "AWS_SECRET_ACCESS_KEY": made.gateway.secret_key}
        made.start()
        made.do("image", "add", root_filesystems["exe"], "--name", "tiny-container")
        yield made
    finally:
        made.end()
        cluster.remove()


def checksums(lab):
    return {name: lab.shell(name, f"md5sum {files}") for name, files in FILES.items()}


def test_the_destination_and_the_key_bring_back_a_machine_and_a_container(lab, tmp_path):
    def follow(page, drill):
        text = drill_text(page, drill).replace("https://s3.example.org", lab.gateway.url)
        lines = [line.partition(" #")[0].replace("key.txt", str(tmp_path / "key")) for line in text.splitlines()]
        return "".join(lab.do(*line.partition("nova0 ")[2].split()) for line in lines if line.startswith("sudo"))

    lab.do("volume", "create", "data", 1)
    lab.launch("tiny-container", "box", "--volume", "data:/data")
    lab.launch("tiny", "vm")
    for name, files in FILES.items():
        lab.shell(name, f"for file in {files}; do head -c 5000000 /dev/urandom > $file; done; sync")
    before, state = checksums(lab), lab.first.state_dir
    (tmp_path / "key").write_text(follow("backup-destinations.md", "plan in S3"))
    assert "2 passed, 0 failed, 0 not tested" in lab.do("backup-plan", "run", "--test")
    assert sorted(one["name"] for one in json.loads(lab.do("ps", "--all", "--json"))) == ["box", "vm"]

    lab.do("destroy", "--force", "--purge", "--yes")
    shutil.rmtree(state, ignore_errors=True)
    follow("backup.md", "lost site")
    assert checksums(lab) == before


def test_one_of_two_rotated_disks_brings_back_a_machine_with_its_share(switch, capability_cache, tiny_image, tmp_path):
    def write(text):
        lab.shell("vm", f"{mount_share}; echo {text} | tee /root/notes /m/data; chown 5:6 /m/data; sync")

    def plug_in(disk):  # The lab has its own mount namespace, so it would not see a new mount.
        usb.unlink(missing_ok=True)
        usb.symlink_to(disk)

    mount_share = "mkdir -p /m; grep -q virtiofs /proc/mounts || mount -t virtiofs data /m"
    usb, share, key = tmp_path / "usb", tmp_path / "srv/data", tmp_path / "key"
    for directory in (share, tmp_path / "first", tmp_path / "second"):
        directory.mkdir(parents=True)
    lab = MixedLab(switch, capability_cache, tiny_image.manifest.parent, hosts=1, drivers="libvirt")
    lab.options["NOVA0_SHAREABLE_DIRECTORIES"] = str(share.parent)
    with ExitStack() as stack:
        first, second = (
            stack.enter_context(destinations.mounted("exfat", tmp_path / one)) for one in ("first", "second")
        )
        stack.callback(lab.end)
        plug_in(first)
        lab.start()
        lab.do("share", "create", "data", share, "--backup")
        lab.launch("tiny", "vm", "--share", "data")
        write("first")
        plan = json.loads(lab.do("backup-plan", "add", "--all", "--to", usb, "--encrypt", "--test-every", 0, "--json"))
        key.write_text(plan["recovery_key"])
        lab.do("backup-plan", "run")
        plug_in(second)
        lab.do("backup-plan", "set", plan["id"], "--add-disk")
        write("second")
        lab.do("backup-plan", "run")

        lab.do("destroy", "--force", "--purge", "--yes")
        for lost in (lab.first.state_dir, share):
            shutil.rmtree(lost, ignore_errors=True)
        lab.do("restore", usb, "--key-file", key, "--yes")
        for command in ("node rekey", "up --daemon", "store accept"):
            lab.do(*command.split())
        lab.do("restore", usb, "--disks")
        found = lab.shell("vm", f"{mount_share}; cat /root/notes /m/data; stat -c %u:%g /m/data")
        assert found.split() == ["second", "second", "5:6"]
