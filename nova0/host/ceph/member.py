"""Creates, runs, repairs and erases the monitor, the manager and the OSD of this host's member."""

from __future__ import annotations

import json
import logging
import os
import pwd
import shutil
import socket
import time
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from nova0.host.ceph import admin, layout, settings
from nova0.host.ceph.disks import MONITOR_BYTES, Disk
from nova0.host.ceph.processes import AS_CEPH, CephDaemon
from nova0.host.ceph.units import Units
from nova0.objects.ceph import CephMember, CephPlan, Cluster
from nova0.objects.errors import VolumeError
from nova0.system import atomic_file
from nova0.system.crashpoints import crash_point
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
ELECTION_S = 15.0  # A healthy monitor is in the quorum after this time.
REBUILD_AFTER_S = 180.0  # A monitor that stays outside a working quorum for this long is replaced.


class Applied(msgspec.Struct, kw_only=True):
    """Records what the member's daemons and files currently have."""

    revision: int = 0
    address: str = ""
    monitors: dict[str, str] = {}  # The monitor's own database has these addresses.


class LocalMember:
    """A directory gets the name `mon`, `mgr` or `osd` only when it is complete. All raise VolumeError or OSError."""

    def __init__(self, state_dir: Path, member: CephMember, address: str) -> None:
        self.member, self._state_dir, self._address = member, state_dir, address
        self._directory, self._conf = layout.root(state_dir) / member.id, layout.conf_file(state_dir)
        self._run_directory = Path(f"/run/nova0-ceph-{member.id}")
        self.admin = admin.Admin(self._conf)
        self.daemons = {kind: CephDaemon(state_dir, member.id, kind) for kind in layout.KINDS}
        self.applied, self._in_quorum_at = Applied(revision=member.revision), time.monotonic()
        with suppress(OSError, msgspec.DecodeError):
            self.applied = msgspec.json.decode((self._directory / "applied.json").read_bytes(), type=Applied)

    @property
    def disk(self) -> Disk:
        return Disk(self._state_dir, self.member)

    def has(self, kind: str) -> bool:
        return (self._directory / kind).is_dir()

    def write_settings(self, plan: CephPlan, cluster: Cluster) -> None:
        root = self._conf.parent
        root.chmod(0o711)
        _write_if_changed(self._conf, settings.text(cluster.fsid, plan.monitors, self._address, root), 0o644)
        _write_if_changed(root / "admin.keyring", _keyring("client.admin", cluster.admin_key), 0o600)

    def keep_running(self) -> None:
        """Start each daemon that has its data. This needs neither the controller nor the other hosts."""
        if self.applied.address not in ("", self._address):
            self.stop()
            self._save(address=self._address)
        for kind in filter(self.has, reversed(layout.KINDS)):
            self.daemons[kind].keep_running(partial(self._command, kind))

    def follow(self, plan: CephPlan, cluster: Cluster) -> bool:
        """Create or repair what a current answer of the controller asks for. Return False if a step remains."""
        if not (self.has("osd") or plan.may_format):
            return True
        if not self._directory.exists():
            self._directory.mkdir()
            self._directory.chmod(0o711)
            self._save(address=self._address)
        is_monitor = self.member.name in plan.monitors
        is_settled = not is_monitor or self._repair_monitor(plan, cluster)
        self.keep_running()
        if not self.has("osd"):
            self._create_osd()
        if is_monitor and not self.has("mgr"):
            self._create_manager()
        if self.applied.revision != self.member.revision:
            self._restart_and_grow()
        self.keep_running()
        return is_settled

    def stop(self) -> None:
        for daemon in self.daemons.values():
            daemon.stop()

    def erase(self) -> None:
        self.stop()
        Units(self.member.id).remove_delay()
        if self._directory.exists():
            self.disk.erase()
            for directory in (self._run_directory, self._directory):
                offload(_remove_tree, directory)

    def _command(self, kind: str) -> list[str]:
        self._make_run_directory()
        options = [
            f"--conf={self._conf}",
            f"--{kind}-data={self._directory / kind}",
        ]
        name = self.member.name
        if kind == "osd":
            self.disk.attach()
            options.append(f"--crush-location=root=default host={name}")
            name = str(self._osd_number())
        if kind == "mgr":  # This directory has no modules.
            options.append(f"--mgr-module-path={self._run_directory}")
        else:  # Without this socket, an OSD also ignores the commands that the pool's poll sends over the network.
            options.append(f"--admin-socket={self._run_directory}/{kind}.asok")
        if kind == "mon":
            options.append(self._monitor_address_option())
        else:
            options.append(f"--keyring={self._directory / kind}/keyring")
        return [f"ceph-{kind}", "--foreground", f"--id={name}", f"--run-dir={self._run_directory}", *options]

    def _monitor_address_option(self) -> str:
        return f"--public-addrv={settings.address_vector(self._address)}"

    def _osd_number(self) -> int:
        try:
            return int((self._directory / "osd/whoami").read_bytes())
        except ValueError:
            raise VolumeError(f"{self._directory}/osd/whoami is damaged") from None

    def _create_osd(self) -> None:
        key = admin.run("ceph-authtool", "--gen-print-key").strip()
        if earlier := self.admin.osd_of(self.member):  # An interrupted setup has registered it.
            number = earlier["osd"]
            key = self.admin.ask("auth get", entity=f"osd.{number}")[0]["key"]
        else:
            number = self.admin.ask("osd new", uuid=self.member.id, input=json.dumps({"cephx_secret": key}))["osdid"]
        crash_point("ceph.osd_registered")
        self.disk.create()
        new = self._new_directory("osd", _keyring(f"osd.{number}", key))
        options = (
            f"--osd-uuid={self.member.id}",
            f"--bluestore-block-path={self.disk.path}",
            f"--keyring={new}/keyring",
        )
        self._run("ceph-osd", "--mkfs", "--no-mon-config", f"--id={number}", f"--osd-data={new}", *options)
        crash_point("ceph.osd_formatted")
        self._complete("osd")

    def _create_manager(self) -> None:
        name, caps = f"mgr.{self.member.name}", ["mon", "allow profile mgr", "osd", "allow *"]
        self._new_directory(
            "mgr", _keyring(name, self.admin.ask("auth get-or-create", entity=name, caps=caps)[0]["key"])
        )
        self._complete("mgr")

    def _restart_and_grow(self) -> None:
        self.disk.attach()
        self.admin.set_weight(self._osd_number(), self.disk.grow())
        self.stop()
        crash_point("ceph.disk_grown")
        self._run("ceph-bluestore-tool", "bluefs-bdev-expand", "--no-mon-config", f"--path={self._directory}/osd")
        self._save(revision=self.member.revision)

    def _repair_monitor(self, plan: CephPlan, cluster: Cluster) -> bool:
        """Return whether the monitor is in the quorum. Its database is discarded only while the others have one."""
        name = self.member.name
        if not (self.has("mon") or plan.has_pool or self.has("osd")):
            self._create_monitor(plan.monitors, cluster)
        if monitors := self._monitors_of_quorum():
            self._in_quorum_at = time.monotonic()
            self._save(monitors=monitors)
            return True
        known = self.applied.monitors
        is_usable = self.has("mon") and known.get(name, self._address) == self._address
        moved = {one: address for one, address in plan.monitors.items() if known.get(one, address) != address}
        lacks_majority = self.has("mon") and 2 * len(moved) >= len(known) > 0
        outside_s = time.monotonic() - self._in_quorum_at
        if is_usable and not lacks_majority and outside_s < ELECTION_S:
            return False
        try:
            quorum = self.admin.ask("quorum_status")
        except VolumeError:
            if not lacks_majority:
                raise
            self._set_addresses(known | moved)
            return False
        is_usable &= _addresses(quorum).get(name, self._address) == self._address
        is_lost = name not in quorum["quorum_names"] and (not is_usable or outside_s > REBUILD_AFTER_S)
        if is_lost and shutil.disk_usage(self._directory).free > MONITOR_BYTES // 2:
            LOG.warning("%s: Ceph's monitor is copied from the other hosts", self.member.host)
            self.admin.remove_monitor(name)
            self.daemons["mon"].stop()
            if self.has("mon"):
                offload(atomic_file.move_directory, self._directory / "mon", self._new_directory("mon"))
            # A monitor that is missing from its own map can join a quorum, but never form one.
            self._create_monitor({one: address for one, address in plan.monitors.items() if one != name}, cluster)
        elif is_usable and name not in (listed := _addresses(quorum)) and 2 * len(quorum["quorum"]) > len(listed) + 1:
            # The others reject a monitor that has the address of a removed one, until they connect to it themselves.
            LOG.info("%s: adding Ceph's monitor to the map of the others", self.member.host)
            self.admin.ask("mon add", name=name, addr=f"{self._address}:{layout.MONITOR_PORT}")
        return False

    def _create_monitor(self, monitors: dict[str, str], cluster: Cluster) -> None:
        new, monitor_map = self._new_directory("mon"), self._run_directory / "monmap"
        keys = _keyring("mon.", cluster.monitor_key, "mon") + _keyring("client.admin", cluster.admin_key, *layout.KINDS)
        self._run("monmaptool", "--create", "--clobber", "--fsid", cluster.fsid, *_additions(monitors), monitor_map)
        self._write_for_ceph(keyring := self._directory / "mkfs.keyring", keys)
        try:
            options = (f"--monmap={monitor_map}", f"--keyring={keyring}", self._monitor_address_option())
            self._run("ceph-mon", "--mkfs", f"--id={self.member.name}", f"--mon-data={new}", *options)
        finally:
            keyring.unlink()
        self._save(monitors=monitors | {self.member.name: self._address})
        crash_point("ceph.monitor_formatted")
        self._complete("mon")
        self._in_quorum_at = time.monotonic()

    def _set_addresses(self, monitors: dict[str, str]) -> None:
        """Change the monitor's map offline, because too many addresses have changed for a quorum to form."""
        LOG.warning("%s: giving Ceph's monitor the new addresses of the hosts", self.member.host)
        self.stop()
        monitor_map = self._run_directory / "monmap"
        monitor = ("ceph-mon", f"--id={self.member.name}", f"--mon-data={self._directory / 'mon'}")
        self._run(*monitor, f"--extract-monmap={monitor_map}")
        listed = self._run("monmaptool", "--print", monitor_map).split()
        names = [word.removeprefix("mon.") for word in listed if word.startswith("mon.")]
        self._run("monmaptool", *(word for name in names for word in ("--rm", name)), monitor_map)
        self._run("monmaptool", *_additions(monitors), monitor_map)
        self._run(*monitor, f"--inject-monmap={monitor_map}")
        self._save(monitors=monitors)
        self._in_quorum_at = time.monotonic()

    def _monitors_of_quorum(self) -> dict[str, str]:
        """Return the addresses in the monitor's map, or nothing unless the monitor is in a quorum."""
        with suppress(OSError, ValueError, LookupError), socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(5)
            connection.connect(f"{self._run_directory}/mon.asok")
            connection.sendall(b'{"prefix": "mon_status"}\0')
            with connection.makefile("rb") as answer:
                status = json.loads(answer.read(min(int.from_bytes(answer.read(4)), 1 << 20)))
            if status["state"] in ("leader", "peon"):
                return _addresses(status)
        return {}

    def _run(self, program: str, *arguments: str | Path) -> str:
        self._make_run_directory()  # Ceph 18 crashes without a run directory, and only systemd creates the default one.
        return admin.run(*AS_CEPH, program, f"--conf={self._conf}", f"--run-dir={self._run_directory}", *arguments)

    def _make_run_directory(self) -> None:
        self._run_directory.mkdir(mode=0o700, exist_ok=True)
        _give_to_ceph(self._run_directory)

    def _new_directory(self, kind: str, keyring: str = "") -> Path:
        offload(_remove_tree, new := self._directory / f"{kind}.new")
        new.mkdir(mode=0o700)
        if keyring:
            self._write_for_ceph(new / "keyring", keyring)
        _give_to_ceph(new)
        return new

    def _write_for_ceph(self, path: Path, text: str) -> None:
        offload(atomic_file.write, path, text)
        _give_to_ceph(path)

    def _complete(self, kind: str) -> None:
        admin.run("sync", "--file-system", self._directory)
        offload(atomic_file.move_directory, self._directory / f"{kind}.new", self._directory / kind)

    def _save(self, **changes: object) -> None:
        if (changed := msgspec.structs.replace(self.applied, **changes)) != self.applied:
            offload(atomic_file.write, self._directory / "applied.json", msgspec.json.encode(changed))
            self.applied = changed


def _keyring(name: str, key: str, *services: str) -> str:
    return f"[{name}]\nkey = {key}\n" + "".join(f'caps {one} = "allow *"\n' for one in services)


def _addresses(status: dict[str, Any]) -> dict[str, str]:
    return {one["name"]: one["addr"].partition(":")[0] for one in status["monmap"]["mons"]}


def _additions(monitors: dict[str, str]) -> list[str]:
    """Return the arguments of monmaptool in an order that gives the monitors the same ranks on every host."""
    return [word for name in sorted(monitors) for word in ("--addv", name, settings.address_vector(monitors[name]))]


def _give_to_ceph(path: Path) -> None:
    user = pwd.getpwnam(layout.USER)
    os.chown(path, user.pw_uid, user.pw_gid, follow_symlinks=False)


def _remove_tree(directory: Path) -> None:
    with suppress(FileNotFoundError):
        shutil.rmtree(directory)


def _write_if_changed(path: Path, text: str, mode: int) -> None:
    with suppress(OSError):
        if path.read_bytes() == text.encode():
            return
    offload(atomic_file.write, path, text, mode)
