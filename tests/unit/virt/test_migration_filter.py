"""A host that was broken into sends a guest, or takes one: it gets nothing of the other host by that."""

from __future__ import annotations

import socket
import struct
import xml.etree.ElementTree as ET
from functools import partial

import pytest
from hypothesis import given
from hypothesis import strategies as st

from nova0.host.disk import ownership
from nova0.host.virt.libvirt.guest_xml import guest_xml
from nova0.host.virt.libvirt.migration import incoming_xml, rpc, sockets
from nova0.host.virt.libvirt.migration.rpc import CALL, FINISH, OPEN, PREPARE, REMOTE, REPLY, Message
from nova0.mesh.errors import NotAllowed
from nova0.objects.host import MigrationMode
from tests.unit.virt.test_guest_xml import DIRECT, INSTANCE, MACHINE

pytestmark = pytest.mark.quick

FLAGS = rpc.flags_of(MigrationMode())
OURS = guest_xml(INSTANCE, DIRECT, MACHINE)
THEIRS = OURS.replace("/var/lib/nova0", "/srv/elsewhere")


def text(value):
    return struct.pack(">I", len(value)) + value + bytes(-len(value) % 4)


def arguments(flags=FLAGS, cookie=b"", **parameters):
    each = b"".join(text(name.encode()) + struct.pack(">I", 7) + text(value) for name, value in parameters.items())
    return struct.pack(">I", len(parameters)) + each + text(cookie) + struct.pack(">II", flags, 0)


def call(procedure, body=b""):
    return Message(REMOTE, 1, procedure, CALL, 1, 0, body)


@pytest.fixture
def target():
    made = rpc.TargetFilter(
        "instance-1", lambda xml, cookie: ({"destination_xml": "ours"}, b""), incoming_xml.cookie, MigrationMode()
    )
    assert b"qemu:///system" in made(call(OPEN, struct.pack(">I", 1) + text(b"lxc:///") + bytes(4))).body
    return made


def test_only_the_procedures_of_one_migration_pass_and_each_once(target):
    harmless = {2, 60, 66, 70, 360, 361}
    for procedure in {*range(500)} - harmless - {PREPARE}:
        with pytest.raises(NotAllowed, match="not expected at this point"):
            target(call(procedure, arguments()))
    for procedure in (PREPARE, FINISH):
        target(call(procedure, arguments()))
        with pytest.raises(NotAllowed, match="not expected at this point"):
            target(call(procedure, arguments()))


@pytest.mark.parametrize("change", [{"program": 0x20008087}, {"kind": 3}, {"kind": 4}, {"status": 2}, {"version": 2}])
def test_no_other_program_passes_and_no_stream_or_descriptor(target, change):
    for message in (call(PREPARE, arguments()), call(66)):
        with pytest.raises(NotAllowed):
            target(message._replace(**change))


@pytest.mark.parametrize("flags", [FLAGS & ~rpc.PAUSED, FLAGS | 1 << 3, FLAGS | 1 << 10, FLAGS | 1 << 15])
def test_a_guest_comes_paused_and_defines_nothing(target, flags):
    with pytest.raises(NotAllowed, match="do not match the requested migration"):
        target(call(PREPARE, arguments(flags)))


@pytest.mark.parametrize("may_run", [False, True])
def test_by_post_copy_it_runs_at_its_finish_only_after_the_sources_word_and_a_shared_disk_is_never_sent(may_run):
    mode = MigrationMode(block=False, post_copy=True)
    flags, checks = rpc.flags_of(mode), rpc.TargetFilter("i", lambda *_: ({}, b""), bytes, mode, lambda: may_run)
    checks._due = [PREPARE, FINISH]
    with pytest.raises(NotAllowed, match="do not match the requested migration"):
        checks(call(PREPARE, arguments(flags | rpc.NON_SHARED_DISK)))
    passed, _ = struct.unpack(">II", checks(call(FINISH, arguments(flags))).body[-8:])
    assert bool(passed & rpc.PAUSED) != may_run


def test_no_parameter_of_the_source_reaches_libvirt(target):
    evil = {name: b"evil" for name in ("destination_name", "destination_xml", "persistent_xml", "migrate_uri")}
    cookie = b"<qemu-migration><domain><name>evil</name></domain><graphics listen='evil'/></qemu-migration>\0"
    prepared, finished = (target(call(one, arguments(cookie=cookie, **evil))).body for one in (PREPARE, FINISH))
    assert b"evil" not in prepared + finished and b"ours" in prepared and b"instance-1" in finished


def test_the_source_connects_to_nothing_that_the_target_names():
    cookie = b"<qemu-migration><nbd port='22'/><graphics type='spice' listen='evil' port='1'/></qemu-migration>\0"
    reply = Message(REMOTE, 1, PREPARE, REPLY, 1, 0, text(cookie) + struct.pack(">I", 1) + text(b"unix:///evil"))
    passed = rpc.of_target(reply, incoming_xml.cookie, lambda: None).body
    assert b"evil" not in passed and b"22" not in passed and b"<nbd" in passed


@given(st.binary(max_size=200), st.sampled_from([OPEN, PREPARE, FINISH]))
def test_any_bytes_are_rewritten_or_refused(body, procedure):
    checks = rpc.TargetFilter(
        "i", lambda xml, cookie: ({"x": incoming_xml.domain(xml, OURS)}, b""), incoming_xml.cookie, MigrationMode()
    )
    checks._due = [procedure]
    try:
        checks(call(procedure, body))
    except NotAllowed:
        return


def test_messages_are_cut_by_their_lengths_however_they_come_and_none_is_endless():
    class Pieces:
        def __init__(self, data):
            self.recv = partial(next, (data[at : at + 3] for at in range(0, len(data), 3)), b"")

    one, seen = call(66).encoded(), []
    end = rpc.Filtered(Pieces(one * 2 + b"\xff" * 4), lambda message: seen.append(message) or message)
    assert [end.recv(), end.recv(), len(seen)] == [one, one, 2]
    with pytest.raises(NotAllowed, match="invalid length"):
        end.recv()


def test_the_target_runs_its_own_definition_with_the_places_and_the_processor_of_the_guest():
    address = '<address type="pci" slot="0x09" />'
    cpu = '<cpu mode="custom"><model>Nehalem</model><feature policy="require" name="aes" /></cpu>'
    theirs = THEIRS.replace("</interface>", f"{address}</interface>").replace("<clock", f"{cpu}<clock")
    made = ET.fromstring(incoming_xml.domain(theirs.replace('"pc"', '"pc-i440fx-7.1"').encode(), OURS))
    assert made.find("devices/interface/address").get("slot") == "0x09" and made.findtext("cpu/model") == "Nehalem"
    assert made.find("os/type").get("machine") == "pc-i440fx-7.1" and b"elsewhere" not in ET.tostring(made)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("/usr/bin/qemu-system-x86_64", "/evil"),
        ("disk.qcow2", "../../evil"),
        ("_base/kernel", "evil"),
        ("/dev/urandom", "/evil"),
        ('type="qcow2"', 'type="evil"'),
        ("</disk>", '<backingStore type="file"><source file="/evil"/></backingStore></disk>'),
        ("</interface>", '<script path="/evil"/></interface>'),
        ("<clock", '<seclabel type="static" model="dac"><label>evil</label></seclabel><clock'),
        ("<clock", '<commandline xmlns="http://libvirt.org/schemas/domain/qemu/1.0">evil</commandline><clock'),
        ("<clock", '<cpu><numa><cell memory="evil"/></numa></cpu><clock'),
        ("</devices>", '<controller type="usb"><driver name="evil"/><rom file="evil"/></controller></devices>'),
        ("</devices>", '<console type="file"><source path="/evil"/></console></devices>'),
    ],
)
def test_what_names_anything_of_the_host_is_the_targets_own(old, new):
    assert old in THEIRS and "evil" not in incoming_xml.domain(THEIRS.replace(old, new).encode(), OURS)


@pytest.mark.parametrize(
    ("old", "new", "words"),
    [
        ("instance-0000002a", "instance-00000001", "the guest's name"),
        (">512<", ">9999<", "the guest's memory"),
        ("fa:16:3e:00:00:05", "fa:16:3e:00:00:06", "device"),
        ("</devices>", '<hostdev mode="subsystem" type="pci"/></devices>', "hostdev"),
        ("</devices>", '<filesystem type="mount"><source dir="/"/></filesystem></devices>', "filesystem"),
        ("</devices>", '<controller type="ccid"/></devices>', "controller"),
        ("</disk>", '<address type="dimm"/></disk>', "address"),
        ('machine="pc"', 'machine="pc,dumpdtb=/etc/passwd"', "is not allowed in the migration XML"),
        ("<clock", "<cpu><model>a,b=c</model></cpu><clock", "is not allowed in the migration XML"),
        ("<domain", '<!DOCTYPE d [<!ENTITY e SYSTEM "/etc/shadow">]><domain', "declarations"),
        ("<clock", "<a>" * 5000 + "</a>" * 5000 + "<clock", "too deeply nested"),
    ],
    ids=lambda value: value[:20],
)
def test_what_was_not_ordered_is_refused_by_name(old, new, words):
    assert old in THEIRS
    with pytest.raises(NotAllowed, match=words):
        incoming_xml.domain(THEIRS.replace(old, new).encode(), OURS)


def test_a_link_in_a_guests_folder_leads_to_no_other_socket_and_no_other_file(tmp_path):
    owner = ownership.ours()
    with socket.socket(socket.AF_UNIX) as libvirtd:
        libvirtd.bind(str(tmp_path / "s"))
        libvirtd.listen()
        (tmp_path / "ram").symlink_to(tmp_path / "s")
        sockets.connect(tmp_path / "s", "it", owner).close()
        for path, user in ((tmp_path / "ram", owner), (tmp_path / "s", ownership.Owner(owner.uid + 1, 0))):
            with pytest.raises(PermissionError):
                sockets.connect(path, "it", user)
    (tmp_path / "secret").write_text("x")
    (tmp_path / "drive").symlink_to(tmp_path / "secret")
    with pytest.raises(OSError, match="links"):
        owner.read(tmp_path / "drive", 10)
