"""Tests the parts of instant servers that need no hypervisor. tests/vm/test_instant.py clones real guests."""

import json
import os
import stat
import subprocess
import sys
import xml.etree.ElementTree as ET
from pathlib import Path

import pytest
from gevent import socket
from msgspec.structs import replace

from nova0.host.disk import overlay, ownership
from nova0.host.virt.clones import templates_directory
from nova0.host.virt.driver import GuestDisks
from nova0.host.virt.libvirt import guest_xml
from nova0.host.virt.libvirt.domain import clone_memory
from nova0.host.virt.libvirt.instant import domain_xml, handshake, requirements, root_disk
from nova0.host.virt.libvirt.instant.requirements import CannotClone
from nova0.host.virt.libvirt.instant.spare_disks import SpareDisks
from nova0.host.virt.libvirt.instant.templates import STATE, Templates
from nova0.host.virt.libvirt.migration import incoming_xml
from nova0.objects.devices import GuestDevices
from nova0.objects.instance import Keypair
from nova0.objects.instant import IMAGE_PROPERTY, PROTOCOL_PROPERTY, SERVER_PROPERTY, requested_value
from nova0.objects.network.topology import DhcpOption, FixedIpv4, Port
from nova0.system import clock
from tests.vm.guests import FLAVOR, instance

IMAGE = instance(0).image


def server(number=1, **more):
    address = FixedIpv4(ip=f"10.0.0.{number + 1}", prefix_length=24, gateway="10.0.0.1", dhcp=True)
    names = {"id": f"{number:032x}", "network_id": "n", "network_name": "n", "instance_uuid": "u"}
    port = Port(mac=f"fa:16:3e:00:00:{number:02x}", addresses=(address,), **names)
    return instance(number, **{"image": IMAGE, "ports": (port,), "metadata": {SERVER_PROPERTY: "true"}} | more)


def definition(of):
    disks = GuestDisks(directory=Path("/state/instances") / of.uuid, base=Path("/base"), base_format="qcow2")
    host = guest_xml.HostCapabilities(cluster_id="c", virt_type="qemu", emulator="/usr/bin/qemu")
    return guest_xml.guest_xml(of, disks, host)


def key(of, version=1):
    return domain_xml.template_key(of, definition(of), version)


def test_the_servers_property_overrides_the_images():
    assert requested_value({}, {}) == ""
    assert requested_value({}, {IMAGE_PROPERTY: "True"}) == "true"
    assert requested_value({SERVER_PROPERTY: "false"}, {IMAGE_PROPERTY: "true"}) == ""


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"config_drive": True}, "config drives"),
        ({"disk": "-storage"}, "shared storage"),
        ({"devices": GuestDevices(firmware="uefi")}, "UEFI"),
        ({"image": replace(IMAGE, properties={})}, PROTOCOL_PROPERTY),
        ({"metadata": {SERVER_PROPERTY: "warm\n\x1b"}}, r"true or false, not 'warm\n\x1b'"),
    ],
)
def test_an_unsupported_request_is_refused_by_name(change, reason):
    requirements.check(server())
    with pytest.raises(CannotClone) as refused:
        requirements.check(server(**change))
    assert reason in str(refused.value)


def test_only_equal_servers_of_one_project_share_a_template():
    assert key(server(1)) == key(server(2))
    others = [
        server(project_id="q" * 32),
        server(image=replace(IMAGE, sha512="1")),
        server(flavor=replace(FLAVOR, memory_mb=256)),
        server(flavor=replace(FLAVOR, root_gb=2)),
        server(ports=()),
    ]
    assert len({key(server()), key(server(), version=2), *map(key, others)}) == 7


def test_a_migration_target_gives_a_clone_anonymous_memory_and_ignores_its_other_arguments():
    ours = definition(server())
    theirs = ET.fromstring(ours)
    clone_memory.set_backend(theirs, Path("/etc/shadow"), "-incoming", "defer")
    made = incoming_xml.domain(ET.tostring(theirs), ours)
    assert clone_memory.has_backend(ET.fromstring(made)) and "memory-backend-ram" in made
    assert "shadow" not in made and "defer" not in made
    assert "commandline" not in incoming_xml.domain(ours.encode(), ours)


def test_a_clone_migrates_without_a_balloon_and_one_of_an_earlier_release_keeps_its_balloon():
    ours = definition(server())
    clone = ET.fromstring(ours)
    clone_memory.set_backend(clone, Path("/template"))
    for model in ("virtio", "none"):
        clone.find("devices/memballoon").set("model", model)
        arriving = ET.fromstring(incoming_xml.domain(ET.tostring(clone), ours))
        assert [balloon.get("model") for balloon in arriving.iter("memballoon")] == [model]


@pytest.mark.parametrize(("version", "is_read_only"), [(7_002_022, False), (8_001_005, False), (8_002_000, True)])
def test_a_clone_opens_its_template_read_only_if_qemu_can(version, is_read_only):
    text = domain_xml.clone(definition(server()), Path("/memory"), Path("/socket"), version)
    [backend] = [
        json.loads(one.get("value")) for one in ET.fromstring(text).iter() if "qom-type" in one.get("value", "")
    ]
    expected = (True, "off") if is_read_only else (None, None)
    assert (backend.get("readonly"), backend.get("rom")) == expected and backend["share"] is False


def test_early_settings_are_sent_only_if_they_are_complete_and_fit_on_one_line():
    one = server(keypair=Keypair(name="k", public_key="ssh-ed25519 AAAA me\n"))
    expected = ["vm1", "10.0.0.2", "255.255.255.0", "10.0.0.1", "10.0.0.1", "ssh-ed25519 AAAA me"]
    assert handshake.early_settings(one) == expected
    for change in (
        {"keypair": Keypair(name="k", public_key="ssh-ed25519 AAAA\nssh-rsa BBBB")},
        {"hostname": "two words"},
        {"ports": one.ports * 2},
        {"ports": (replace(one.ports[0], dhcp_options=(DhcpOption(name="router", value="10.0.0.9"),)),)},
    ):
        assert handshake.early_settings(replace(one, **change)) == []


@pytest.mark.parametrize(
    ("answer", "reason"),
    [
        (b"", "within 0.05 s"),
        (b"reseeded ", "within 0.05 s"),
        (b"reseeded \x1b[2J" * 99, "unexpected"),
        (None, "stopped"),
    ],
)
def test_a_missing_or_wrong_confirmation_is_refused_without_quoting_the_guest(answer, reason):
    ours, guest = socket.socketpair()
    with ours, guest:
        guest.shutdown(socket.SHUT_WR) if answer is None else guest.sendall(answer)
        with pytest.raises(CannotClone, match=reason) as refused:
            handshake.reseed(ours, server(), 0.05, lambda: None)
    assert str(refused.value).isprintable()


def test_only_an_unwritten_disk_may_be_replaced_and_its_copy_is_sparse(tmp_path, monkeypatch):
    (tmp_path / "guest").mkdir()
    overlay.make(disk := tmp_path / "guest/disk.qcow2", None, "raw", 1)
    root_disk.check_unwritten(disk)
    subprocess.run(["qemu-io", "-c", "write -P 0 0 8M", "-c", "write -P 7 8M 64k", disk], check=True)
    with pytest.raises(CannotClone, match="contains data"):
        root_disk.check_unwritten(disk)
    root_disk.copy(disk, copy := tmp_path / "copy")
    assert copy.read_bytes() == disk.read_bytes() and copy.stat().st_blocks * 512 < 1 << 20

    (link := tmp_path / "link").symlink_to(disk)
    with pytest.raises(OSError):
        root_disk.copy(link, copy)
    monkeypatch.setattr(root_disk, "MAX_DATA_BYTES", 4096)
    with pytest.raises(CannotClone, match="wrote more than"):
        root_disk.copy(disk, copy)


def test_templates_are_private_and_deleted_when_idle_surplus_or_older_than_the_hosts_boot(tmp_path, monkeypatch):
    (tmp_path / "images").mkdir()
    (tmp_path / "disk").write_bytes(b"disk")
    templates, root = Templates(tmp_path), templates_directory(tmp_path)
    for name, idle_s in (("idle", 900), ("older", 200), ("newer", 100)):
        (tmp_path / "memory").write_bytes(b"m" * (1 << 20))
        templates.add(name, tmp_path / "memory", tmp_path / "disk", b"state")
        state = templates.use(name) / STATE
        os.utime(state, (0, state.stat().st_mtime - idle_s))
    assert stat.S_IMODE(root.stat().st_mode) == 0o700 and templates.disk_usage_mb() == 4

    templates.clean(3, 500)
    assert templates.use("idle") is None and templates.use("older")
    templates.clean(1, 500)
    assert templates.use("newer") is None and templates.use("older")

    monkeypatch.setattr(clock, "boot_id", lambda: "next")
    assert Templates(tmp_path).use("older") is None
    Templates(tmp_path).clean(3, 500)
    assert not root.exists()


def test_a_host_does_not_import_the_cloning_code_at_startup():
    program = (
        "import sys, nova0.agents.compute, nova0.host.virt.libvirt.driver\n"
        "assert 'nova0.host.virt.libvirt.instant' not in sys.modules"
    )
    subprocess.run([sys.executable, "-c", program], check=True)


@pytest.mark.parametrize(("content", "expected"), [(b"template", b"empty"), (b"user's data", b"user's data")])
def test_a_spares_disk_is_emptied_only_if_it_equals_the_templates(tmp_path, content, expected):
    spares, disk, template = SpareDisks(tmp_path), tmp_path / "disk", tmp_path / "template"
    disk.write_bytes(b"empty")
    template.write_bytes(b"template")
    spares.keep("one", disk, template)
    Templates(tmp_path).clean(max_count=0, max_idle_s=0)
    assert spares.servers() == ["one"]
    disk.write_bytes(content)
    spares.restore("one", disk, ownership.ours())
    assert disk.read_bytes() == expected
