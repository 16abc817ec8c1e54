"""The doctor: what it sees of a machine, and that each fault comes with a remedy."""

from __future__ import annotations

import json
import socket
import tempfile
import time
from pathlib import Path

import msgspec
import pytest

from nova0.cli.checks import (
    guests,
    links,
    membership,
    packages,
    proxies,
    records,
    room,
    store,
)
from nova0.cli.main import main
from nova0.controller.db import facts, witness
from nova0.controller.db.backends.sqlite import SqliteStore
from nova0.controller.db.witness import Witness
from nova0.drivers.findings import BLOCKS, OK, WARNING, Look
from nova0.host.virt.fake import FakeDriver
from nova0.host.virt.libvirt import kvm_probe
from nova0.host.virt.libvirt.checks import guests as confinement
from nova0.host.virt.libvirt.checks import machine
from nova0.host.virt.libvirt.driver import LibvirtDriver
from nova0.mesh.cluster import signer_rotation
from nova0.mesh.trust import identity
from nova0.mesh.trust.certificate import Trust
from nova0.mesh.trust.identity import create_cluster
from nova0.mesh.trust.tombstones import Tombstones, sign_eviction


def of(findings, subject):
    return next(finding for finding in findings if finding.subject == subject)


def test_every_fault_has_a_remedy(tmp_path):
    look = Look(tmp_path / "state", root=tmp_path, path=str(tmp_path))
    (tmp_path / "proc").mkdir()
    findings = [*packages.check(look), *links.check(look), *room.check(look)]
    for finding in findings:
        assert finding.level in (OK, WARNING, BLOCKS)
        assert finding.level == OK or finding.remedy, finding


def test_only_an_obsolete_root_key_causes_a_warning(tmp_path):
    look = Look(tmp_path)
    assert membership.check(look) == []
    create_cluster(tmp_path / "mesh", "lab1")
    advised = of(membership.check(look), "root key")
    assert advised.level == OK and "keep it secret" in advised.found
    me = identity.load(tmp_path / "mesh")
    signer_rotation.rotate_root(
        tmp_path / "mesh",
        tmp_path / "mesh/root.key",
        tmp_path / "second.key",
        lambda trust: {"took": me.adopt(msgspec.msgpack.decode(trust, type=Trust))},
    )
    found = of(membership.check(look), "root key")
    assert found.level == WARNING and "is an obsolete root key" in found.found
    (tmp_path / "mesh" / "root.key").unlink()
    found = of(membership.check(look), "root key")
    assert found.level == OK and "the current root is version 2" in found.found


def test_keys_made_on_another_machine_block(tmp_path):
    look = Look(tmp_path, root=tmp_path)
    create_cluster(tmp_path / "mesh", "lab1")
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/machine-id").write_text("two")
    assert of(membership.check(look), "machine").level == OK
    (tmp_path / "mesh" / "machine").write_text(json.dumps({"dmi_uuid": "", "machine_id": "one"}))
    found = of(membership.check(look), "machine")
    assert found.level == BLOCKS and "one before, two now" in found.found and "nova0 node rekey" in found.remedy


def test_a_machine_that_was_evicted_is_told_so_and_how_it_comes_back(tmp_path):
    create_cluster(tmp_path / "mesh", "lab1")
    me = identity.load(tmp_path / "mesh")
    key, node_id = me.certificate.key, me.certificate.node_id
    tombstone = sign_eviction(me.signer(), me.cluster, key, "lab1", "stolen", "lab0", node_id=node_id)
    assert not any(finding.subject == "membership" for finding in membership.check(Look(tmp_path)))
    Tombstones(me).merge([tombstone])
    found = of(membership.check(Look(tmp_path)), "membership")
    assert (found.level, found.found) == (BLOCKS, "lab1 was evicted from the cluster by lab0: stolen")
    assert "nova0 join -" in found.remedy


def test_missing_programs_block_and_name_their_package(tmp_path):
    look = Look(tmp_path, path=str(tmp_path))
    findings = [*packages.check(look), *LibvirtDriver("lab1", "", tmp_path).diagnose(look)]
    for program, package in (("dnsmasq", "dnsmasq-base"), ("qemu-img", "qemu-utils")):
        assert of(findings, program).level == BLOCKS and package in of(findings, program).remedy


def test_the_fake_driver_wants_no_packages(tmp_path):
    look = Look(tmp_path, path=str(tmp_path), networks=False)
    assert packages.check(look) == []
    assert [finding.level for finding in FakeDriver("lab1", "", tmp_path).diagnose(look)] == [OK]


def test_a_taken_door_does_not_block_for_another_is_taken(tmp_path, monkeypatch):
    (tmp_path / "proc").mkdir()
    with socket.create_server(("", 0)) as taken:
        monkeypatch.setattr(room, "DOOR_PORT", taken.getsockname()[1])
        assert of(room.check(Look(tmp_path, root=tmp_path)), "mesh door").level == WARNING


def test_a_taken_port_blocks_unless_it_is_ours(tmp_path):
    (tmp_path / "proc").mkdir()
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        look = Look(tmp_path, root=tmp_path, port=port)
        assert of(room.check(look), "API port").level == BLOCKS
        look.running = True
        assert all(finding.subject != "API port" for finding in room.check(look))


@pytest.mark.parametrize(("setting", "level"), [("1", WARNING), ("0", OK), (None, OK)])
def test_br_netfilter_is_seen(tmp_path, setting, level):
    if setting is not None:
        path = tmp_path / "proc/sys/net/bridge/bridge-nf-call-iptables"
        path.parent.mkdir(parents=True)
        path.write_text(setting + "\n")
    assert of(links.check(Look(tmp_path, root=tmp_path)), "br_netfilter").level == level


def test_a_full_disk_blocks(monkeypatch, tmp_path):
    import shutil
    from collections import namedtuple

    usage = namedtuple("usage", "total used free")
    monkeypatch.setattr(shutil, "disk_usage", lambda path: usage(10**9, 10**9, 10**6))
    finding = room.disk(tmp_path)
    assert finding.level == BLOCKS and "state_path" in finding.remedy


def test_the_command_exits_1_only_when_something_blocks(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("NOVA0_STATE_PATH", str(tmp_path))
    code = main(["doctor", "--fake", "--json"])
    findings = json.loads(capsys.readouterr().out)
    assert code == int(any(finding["level"] == BLOCKS for finding in findings))
    assert {"disk", "clock", "multicast"} <= {finding["subject"] for finding in findings}
    assert list(Path(tmp_path).iterdir()) == []  # it changed nothing


def test_guests_kept_in_doubt_are_told(tmp_path):
    look, folder = Look(tmp_path), tmp_path / "instances-records"
    assert guests.check(look) == []
    folder.mkdir()
    seen = {"a": {"kept": True}, "b": {"kept": True}, "c": {"kept": False}}
    (folder / "disowned").write_text(json.dumps(seen))
    found = of(guests.check(look), "guests")
    assert found.level == WARNING and found.found.startswith("2 guests") and "nova0 guests release" in found.remedy
    (folder / "disowned").write_text("[")
    assert guests.check(look) == []


def a_guest(root, pid, uid, screen, group="/machine/qemu-1-instance-00000001.libvirt-qemu"):
    process = root / f"proc/{pid}"
    process.mkdir(parents=True)
    words = ["qemu-system-x86_64", "-name", f"guest=instance-{pid:08x},debug-threads=on", "-vnc", screen, ""]
    (process / "cmdline").write_text("\0".join(words))
    (process / "status").write_text(f"Name:\tqemu\nUid:\t{uid}\t{uid}\t{uid}\t{uid}\n")
    (process / "cgroup").write_text(f"4:memory:{group}\n")


def test_guests_that_nothing_holds_in_are_told(tmp_path):
    root, state = tmp_path / "machine", tmp_path / "state"
    look = Look(state, root=root)
    for name in ("cpu", "memory"):
        (root / "sys/fs/cgroup" / name).mkdir(parents=True)
        (root / "sys/fs/cgroup" / name / "cgroup.procs").touch()
    a_guest(root, 10, 64055, "unix:/x/vnc")
    assert [finding.level for finding in confinement.check(look)] == [OK]
    a_guest(root, 11, 0, "127.0.0.1:0,audiodev=audio1", group="/")
    (root / "sys/fs/cgroup/memory/cgroup.procs").unlink()
    found = {finding.subject: finding for finding in confinement.check(look)}
    assert all(finding.level == WARNING and finding.remedy for finding in found.values())
    assert set(found) == {"guests' user", "screens", "bounds", "control groups"}
    assert found["guests' user"].found.startswith("1 guests run as root")
    assert "memory" in found["control groups"].found


def test_what_other_users_can_read_of_guests_is_told():
    with tempfile.TemporaryDirectory(dir="/tmp") as made:
        state = Path(made)
        state.chmod(0o711)
        folder = state / "instances/one"
        folder.mkdir(parents=True)
        disk = folder / "disk.qcow2"
        disk.touch(mode=0o600)
        look = Look(state, root=state / "nowhere")
        subjects = lambda: {finding.subject for finding in confinement.check(look)}  # noqa: E731
        assert "guests' files" not in subjects()
        disk.chmod(0o644)
        assert "guests' files" in subjects()
        sockets = state / "libvirt/run"
        sockets.mkdir(parents=True)
        (sockets / "libvirt-sock-ro").touch()
        (sockets / "libvirt-sock-ro").chmod(0o777)
        assert "libvirt's socket" in subjects()
        (state / "libvirt").chmod(0o700)
        assert "libvirt's socket" not in subjects()


def a_store(state_path):
    store_ = SqliteStore(witness.store_of(state_path))
    opened = store_.write(lambda: facts.opened("aa"))
    witness.write(state_path, Witness(opened.store_id, "aa", opened.boot, store_.commit_mark()))
    store_.close()


def test_the_store_is_looked_through_and_held_against_its_witness(tmp_path):
    look = Look(tmp_path)
    assert store.check(look) == [], "no controller was ever here"
    a_store(tmp_path)
    assert [finding.level for finding in store.check(look)] == [OK] * 4
    path = witness.store_of(tmp_path)
    whole = path.read_bytes()
    path.write_bytes(whole[:4096] + bytes(4096) + whole[8192:])
    damaged = of(store.check(look), "store")
    assert damaged.level == BLOCKS and "is damaged" in damaged.found and "docs/how-to/restore.md" in damaged.remedy
    path.write_bytes(b"")
    assert of(store.check(look), "store").level == BLOCKS and "is empty" in of(store.check(look), "store").found
    path.unlink()
    a_store(tmp_path / "other")
    witness.store_of(tmp_path / "other").rename(path)
    other = of(store.check(look), "store")
    assert (
        other.level == BLOCKS and "previously used another database" in other.found and "--this-store" in other.remedy
    )


def test_a_clock_that_was_moved_since_the_store_was_open_is_shown(tmp_path, monkeypatch):
    a_store(tmp_path)
    assert of(store.check(Look(tmp_path)), "clock and store").level == OK
    real = time.time
    monkeypatch.setattr(time, "time", lambda: real() + 86400)
    moved = of(store.check(Look(tmp_path)), "clock and store")
    assert moved.level == WARNING and "ahead by 86400 s" in moved.found and moved.remedy


def test_records_that_cannot_be_read_are_named(tmp_path):
    look = Look(tmp_path)
    assert records.check(look) == []
    folder = tmp_path / "instances-records"
    folder.mkdir()
    assert [finding.level for finding in records.check(look)] == [OK]
    (folder / "one.unreadable").write_text("{")
    (folder / "two.json").write_text('{"instance')
    found = of(records.check(look), "records")
    assert found.level == WARNING and "2 can't be read: one, two" in found.found and "nova0 ps" in found.remedy


def test_a_proxy_that_clients_would_ask_for_this_machine_is_told(tmp_path, monkeypatch):
    for name in ("http_proxy", "HTTP_PROXY", "https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("no_proxy", "lan")
    assert proxies.check(Look(tmp_path)) == []
    monkeypatch.setenv("http_proxy", "http://me:secret@proxy.lan:3128")
    (found,) = proxies.check(Look(tmp_path))
    assert found.level == WARNING and found.remedy == "export no_proxy=lan,127.0.0.1"
    assert "proxy.lan:3128" in found.found and "secret" not in found.found
    monkeypatch.setenv("no_proxy", "lan,127.0.0.1")
    assert proxies.check(Look(tmp_path)) == []


@pytest.mark.parametrize("years", [-15, 11])
def test_a_clock_that_is_years_off_blocks(tmp_path, monkeypatch, years):
    (tmp_path / "proc").mkdir()
    moment = time.time() + years * 365 * 86400
    monkeypatch.setattr(room.time, "time", lambda: moment)
    found = of(room.check(Look(tmp_path, root=tmp_path)), "clock")
    assert found.level == BLOCKS and "date -s" in found.remedy


@pytest.mark.parametrize(("years", "level"), [(-15, BLOCKS), (11, OK)])
def test_a_time_service_vouches_for_a_late_date_but_not_for_an_unset_clock(tmp_path, monkeypatch, years, level):
    (tmp_path / "proc/1").mkdir(parents=True)
    (tmp_path / "proc/1/comm").write_text("chronyd\n")
    moment = time.time() + years * 365 * 86400
    monkeypatch.setattr(room.time, "time", lambda: moment)
    assert of(room.check(Look(tmp_path, root=tmp_path)), "clock").level == level


def test_a_clock_apart_from_the_controllers_is_told():
    class Node:
        def ping(self, agent):
            return {"clock_s": time.time() + 3600 * 24 * 40}

    members = [
        {"host": "lab2", "node": "lab2/host", "roles": ["host"], "status": "up"},
        {"host": "lab1", "node": "lab1/controller", "roles": ["controller"], "status": "up"},
    ]
    (found,) = membership._clocks(Node(), members)
    assert found.found == "40 d behind that of lab1"


def test_a_kvm_that_may_not_be_used_is_a_matter_of_groups(tmp_path, monkeypatch):
    def refused(path, flags):
        raise PermissionError(13, "Permission denied")

    monkeypatch.setattr(kvm_probe.os, "open", refused)
    monkeypatch.setattr(kvm_probe.os, "geteuid", lambda: 1000)
    found = of(machine.check(Look(tmp_path, root=tmp_path)), "KVM")
    assert "adduser $USER kvm" in found.remedy and "firmware" not in found.remedy
