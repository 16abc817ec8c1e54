"""Containers share the files of their image, accept any owner in it, and report a lack of memory."""

import base64
import io
import json
import os
import struct
import subprocess
import tarfile
from pathlib import Path

import pytest
from msgspec.structs import replace

from nova0 import oci_layout
from nova0.config import CONF
from nova0.host.virt.driver import GuestDisks
from nova0.host.virt.driver_loader import load_driver
from nova0.host.virt.lxc import config, disks, images, overlay
from nova0.host.virt.supervised import machine
from nova0.objects.errors import DriverError, ImageUnusable, NoSpace
from nova0.objects.image import SHARE_FILES_PROPERTY, ImageRef
from nova0.objects.oci import CONFIG_PROPERTY
from nova0.objects.share import Share
from nova0.objects.states import PowerState
from tests import oci
from tests.unit.virt.driver_contract import an_instance
from tests.vm.hosts import run
from tests.vm.test_supervised_drivers import FLAVOR, with_files
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, oci.needs_tools]
DATA_BYTES = 24 << 20
NET_RAW = struct.pack("<5I", 0x02000001, 1 << 13, 0, 0, 0).decode(errors="surrogateescape")
layouts = pytest.mark.parametrize("is_shared", [True, False], ids=["shared", "own copy"])


def member(name, content=b"", **attributes):
    made = tarfile.TarInfo(name)
    for key, value in attributes.items():
        setattr(made, key, value)
    return made, content


def odd_members():
    return [
        member("./data", os.urandom(DATA_BYTES), uid=33, gid=34),
        member("./spool/random", type=tarfile.CHRTYPE, devmajor=1, devminor=8),
        member("./spool/npm", b"kept", uid=718322462, gid=197121, mode=0o4755),
        member("./spool/acl", pax_headers={"SCHILY.acl.access": "u::rw-,u:33:r--,u:100999:r--,g::---,m::r--,o::---"}),
        member("./ping", mode=0o755, pax_headers={"SCHILY.xattr.security.capability": NET_RAW}),
    ]


@pytest.fixture(scope="module")
def archives(root_filesystems, tmp_path_factory):
    """Return a system image and an OCI image, each with the properties of its kind."""
    directory = tmp_path_factory.mktemp("images")
    image = oci.build(directory)
    with tarfile.open(directory / "layer.tar", "w") as layer:
        for info, content in odd_members():
            info.size = len(content)
            layer.addfile(info, io.BytesIO(content))
    run("umoci", "raw", "add-layer", "--image", image, str(directory / "layer.tar"))
    run("tar", "-C", str(directory / "layout"), "-cf", str(directory / "oci.tar"), ".")
    return {
        "bare": (with_files(root_filesystems["exe"], directory / "system.tar", odd_members()), {}),
        "docker": (directory / "oci.tar", oci_layout.properties(directory / "layout", "app", os.uname().machine)),
    }


class Host:
    def __init__(self, directory, archives):
        self.directory, self.archives = directory, archives
        self.driver = load_driver("lxc", "lab1", "images", directory)[0]

    def start(self, number, kind="bare", is_shared=True, config=None, **changes):
        file, properties = self.archives[kind]
        properties = properties | ({} if is_shared else {SHARE_FILES_PROPERTY: "false"})
        if config:
            properties[CONFIG_PROPERTY] = json.dumps(json.loads(properties[CONFIG_PROPERTY]) | config)
        image = ImageRef(
            id=kind, name=kind, size=1, sha512="a" * 128, disk_format="root-tar", container_format=kind,
            properties=properties,
        )  # fmt: skip
        instance = replace(an_instance(number, flavor=FLAVOR), image=image, **changes)
        self.driver.define(instance, GuestDisks(directory=self.common(instance), base=file, base_format="raw"))
        self.driver.start(instance.uuid)
        if kind == "bare":  # Its first process creates the links to BusyBox, and then mounts /run.
            mounts = Path("/proc", self.driver.init_pid(self.driver.guest(instance.uuid)), "mounts")
            wait_until(lambda: " /run " in mounts.read_text(), "the container has its programs")
        return instance

    def common(self, instance):
        return self.directory / "instances" / instance.uuid

    def shell(self, instance, script):
        attach = self.driver.lxc_command("attach", self.driver.guest(instance.uuid))
        return machine.run(*attach, "--uid=0", "--gid=0", "--", "sh", "-c", script).strip()

    def files(self, instance, pattern):
        return list(self.driver.guest(instance.uuid).directory.glob(pattern))

    def log(self, instance):
        return self.driver.console_log(instance.uuid, 9999).decode()

    def exported(self, instance):
        self.driver.export_disk(instance, Path("disk.qcow2"), archive := self.directory / "copy.tar", lambda: None)
        return tarfile.TarFile(fileobj=io.BytesIO(archive.read_bytes()))


@pytest.fixture
def host(tmp_path, archives):
    yield (made := Host(tmp_path, archives))
    made.driver.sweep()


@layouts
@pytest.mark.parametrize("kind", ["bare", "docker"])
def test_a_container_has_all_files_of_an_image_with_devices_and_large_ids(host, kind, is_shared):
    one = host.start(1, kind, is_shared)
    assert host.shell(one, "stat -c '%u %g %a' /data /spool/npm; cat /spool/npm; [ ! -e /spool/random ]").split() == [
        *("33", "34", "644", "65534", "65534", "755", "kept")
    ]
    assert 'device nodes were skipped (1, such as "/spool/random")' in host.log(one) and "/spool/npm" in host.log(one)
    [disk] = host.files(one, "*.img")
    assert (disk.stat().st_blocks * 512 < DATA_BYTES) == is_shared

    host.shell(one, "chown 5 /data; mv /spool /moved; rm /bin/yes; echo new >>/moved/npm")
    copy = host.exported(one)
    assert copy.getmember("./data").uid == 5 and len(copy.extractfile("./data").read().strip(b"\0")) > DATA_BYTES - 9
    assert copy.extractfile("./moved/npm").read() == b"keptnew\n"
    assert not {"./spool", "./bin/yes", "./changes", "./removed"} & set(copy.getnames())
    assert copy.getmember("./ping").pax_headers["SCHILY.xattr.security.capability"] == NET_RAW
    if kind == "bare":
        assert "user:33:r--" in copy.getmember("./moved/acl").pax_headers["SCHILY.acl.access"]
    assert host.driver.counters()[one.uuid].file_systems[0].used_bytes > DATA_BYTES


def test_containers_share_one_image_without_seeing_each_others_changes(host, monkeypatch):
    first, second = host.start(1), host.start(2)
    [link], [other] = host.files(first, "*.base"), host.files(second, "*.base")
    assert link.samefile(other) and len(run("losetup", "--associated", str(link)).splitlines()) == 1
    host.shell(first, "echo mine >/spool/npm; rm /data")
    assert host.shell(second, "cat /spool/npm; stat -c %u /data") == "kept33"
    assert host.driver.first_id + 4000 * config.IDS <= overlay.IMAGE_OWNER

    monkeypatch.setattr(images, "MAX_UNUSED_S", 0)
    cache = host.driver.directory / "_images"
    for instance in (first, second):
        host.driver.tend()
        assert len(list(cache.iterdir())) == 2
        host.driver.remove(instance.uuid)
    wait_until(lambda: host.driver.tend() or not list(cache.iterdir()), "the unused image is deleted")


def test_a_snapshot_keeps_its_image_through_a_rebuild_and_an_empty_cache(host):
    old = host.start(1)
    host.shell(old, "echo precious >/file")
    snapshots = host.driver.snapshots(old, [host.common(old)])
    snapshots.create({"one": Path("disk.qcow2")})
    host.driver.cut_power(old.uuid)
    new = host.start(1, is_shared=False, uuid=old.uuid, disk="second")
    host.driver.drop_disk(old.uuid, old.disk)
    run("rm", "-r", str(host.driver.directory / "_images"))
    [disk] = set(host.files(new, "*.img")) - set(host.files(new, "one.*"))
    for size_gb in (1, 2):  # A larger disk gets its own copy, and the snapshot still needs the image.
        host.driver.cut_power(new.uuid)
        snapshots.restore("one", disk, size_gb)
        host.driver.start(new.uuid)
        assert host.shell(new, "cat /file /spool/npm") == "precious\nkept" and len(host.files(new, "*.base")) == 1
    snapshots.delete("one")
    assert not host.files(new, "*.base")


@pytest.mark.full
def test_the_image_counts_towards_the_disk_so_that_a_full_disk_can_be_moved(host):
    one = host.start(1)
    host.shell(one, "cat /dev/zero >/full; truncate -s $(($(stat -c %s /full) - 1048576)) /full")
    assert 800 << 20 < int(host.shell(one, "stat -c %s /full")) < (1 << 30) - DATA_BYTES - (32 << 20)
    host.driver.export_disk(one, Path("disk.qcow2"), archive := host.directory / "copy.tar", lambda: None)
    assert archive.stat().st_size > 800 << 20
    disks.unpack(archive, host.directory / "moved.img", 1, overlay.IMAGE_OWNER)


@pytest.mark.parametrize("kind", ["bare", "docker"])
def test_a_kernel_without_id_mapped_layers_gets_a_copy(host, kind, monkeypatch, caplog):
    monkeypatch.setattr(disks, "mount_command", lambda disk, *_: "false" if disks.image_of(disk) else "")
    one = host.start(1, kind)
    assert host.shell(one, "cat /spool/npm") == "kept" and not host.files(one, "*.base")
    assert "gets its own copy" in caplog.text


def test_an_image_that_is_too_large_or_damaged_is_refused_with_the_cause(host, tmp_path, monkeypatch):
    (cut := tmp_path / "cut.tar").write_bytes(host.archives["bare"][0].read_bytes()[: -DATA_BYTES // 2])
    with pytest.raises(ImageUnusable, match="the archive is damaged"):
        disks.unpack(cut, tmp_path / "disk.img", 1, overlay.IMAGE_OWNER)
    monkeypatch.setattr(disks, "GIB", DATA_BYTES)
    for kind in host.archives:
        with pytest.raises(NoSpace, match=r"does not fit into 1 GiB.*--disk"):
            host.start(1, kind)


def test_nesting_moves_the_disk_and_a_restored_snapshot_off_the_overlay(host):
    def file_system():
        return host.shell(one, "cat /file; awk '$2 == \"/\" { print $3 }' /proc/mounts").split()

    one = host.start(1)
    host.shell(one, "echo kept >/file")
    assert file_system() == ["kept", "overlay"]
    host.driver.snapshots(one, [host.common(one)]).create({"one": Path("disk.qcow2")})
    host.driver.cut_power(one.uuid)
    nesting = Share(id=one.uuid, name="nesting", host=None, kind="nesting", source="nesting")
    one = host.start(1, uuid=one.uuid, shares=(nesting,))
    assert file_system() == ["kept", "ext4"]
    host.driver.cut_power(one.uuid)
    host.driver.snapshots(one, [host.common(one)]).restore("one", Path("disk.qcow2"), 1)
    host.driver.start(one.uuid)
    assert file_system() == ["kept", "ext4"]


@pytest.mark.parametrize(("is_upgraded", "option"), [(False, None), (True, None), (True, True), (False, False)])
def test_an_upgraded_host_keeps_allowing_pivot_root_by_default(tmp_path, archives, is_upgraded, option, request):
    if is_upgraded:
        (tmp_path / "lxc/_images").mkdir(parents=True)
    CONF.set_override("restrict_nesting", option)
    request.addfinalizer(lambda: CONF.clear_override("restrict_nesting"))
    Host(tmp_path, archives).driver.close()
    request.addfinalizer((host := Host(tmp_path, archives)).driver.sweep)
    script = "unshare -m sh -c 'mount -o rbind / /mnt; cd /mnt; pivot_root . mnt' 2>&1; true"
    one, is_restricted = host.start(1), not is_upgraded if option is None else option
    assert ("not permitted" in host.shell(one, script)) == is_restricted == bool(host.files(one, "*.base"))


def test_a_user_with_a_large_id_runs_as_the_new_owner_of_its_files(host):
    one = host.start(1, "docker", config={"User": "718322462:197121", "Cmd": ["echo x >/spool/npm && id; sleep 999"]})
    wait_until(lambda: "uid=65534 gid=65534" in host.log(one), lambda: host.log(one))


def test_a_new_start_forgets_the_delay_of_a_crash_loop(host):
    settings = json.dumps({"command": ["exit 3"], "restart": "always"})
    one = host.start(1, "docker", user_data=base64.b64encode(settings.encode()).decode())
    host.driver.cut_power(one.uuid)
    (delay := host.driver.guest(one.uuid).directory / "delay").write_text("512")
    exits = host.log(one).count("ended on")
    host.driver.start(one.uuid)
    wait_until(lambda: host.log(one).count("ended on") > exits + 1, lambda: host.log(one))
    assert int(delay.read_text() or 0) < 512


def test_a_missing_image_is_named(host):
    one = host.start(1)
    host.driver.cut_power(one.uuid)
    host.files(one, "*.base")[0].unlink()
    with pytest.raises(DriverError, match=r"\.base is missing"):
        host.driver.start(one.uuid)


def test_an_out_of_memory_kill_is_reported_with_the_remedy(host):
    system = host.start(1, is_shared=False)
    host.driver.tend()
    assert not host.driver.troubles()
    subprocess.run([*host.driver.lxc_command("attach", host.driver.guest(system.uuid)), "--", "tail", "/dev/zero"])
    for _ in range(2):
        host.driver.tend()
    [issue] = host.driver.troubles()
    assert issue.remedy == f"raise the limit of 64 MiB with `nova0 resize {system.uuid} --memory 512M --confirm`"
    assert host.log(system).count(issue.remedy) == 1 and "out of memory" in issue.what

    app = host.start(2, "docker", user_data="eyJjb21tYW5kIjogWyJleGVjIHRhaWwgL2Rldi96ZXJvIl19")  # exec tail /dev/zero
    wait_until(lambda: host.driver.find(app.uuid).power_state == PowerState.SHUTDOWN)
    assert "out of memory" in host.driver.find(app.uuid).reason and "nova0 resize" in host.log(app)
