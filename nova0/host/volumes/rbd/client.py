"""The program that talks to Ceph: it reads one JSON request per line, and writes one answer per line.

The system's Python runs it, which has Ceph's bindings, so it imports nothing of nova0. A process of its own can be
killed whatever Ceph does, and has an address of its own that a successor can blocklist.

A volume's record is the map of the object nova0.<id>, which no export reaches:

    generation <n>          the highest that any host was told; all that stays of a deleted volume
    worker <address>        a process that is changing the volume
    current                 the name of the image that is the volume
    image <name>            each that it has: the current one, earlier ones that hold snapshots, one being filled
    export <user>           each that is open
    client <user> <address> each process that was seen with an export's key
    copier <user>           of a qemu-img
    backup <bitmap>         the snapshot that a backup has read, which is kept for the next incremental backup
"""

from __future__ import annotations

import contextlib
import errno
import functools
import hashlib
import json
import secrets
import sys
import time
from collections.abc import Iterator
from typing import Any

import rados  # type: ignore[import-not-found]
import rbd  # type: ignore[import-not-found]

CONNECT_S, ANSWER_S = 5, 20
BLOCKLIST_S = 30 * 86400.0  # a connection outlives its ticket, for as long as its process keeps trying
MOMENT = "copy-"  # begins the name of a snapshot that is there for as long as a copy takes
OLD_CAPTURE = "00000000-0000-4000-8000-000000000000"  # An interrupted backup of an earlier release left this snapshot.
MAX_BACKUP_SNAPSHOTS, BACKUP_MAX_AGE_S = 8, 40 * 86400.0  # Each repository needs two snapshots of a volume.
MAX_MAPPED_GROUPS = 256  # Each placement group costs a request, and this many have met every OSD of a small cluster.
MAX_CHECKED_VOLUMES = 64  # With more volumes, listing the sessions is cheaper than reading every record.
STATUS_MAX_AGE_S = 60.0  # A monitor can fail without a change in the OSD map.
MONITOR_CAPS = "allow service mon r, allow service osd r"


class Refused(Exception):
    """`kind` is the name of nova0's error."""

    def __init__(self, kind: str, message: str, **data: Any) -> None:
        self.answer = {"error": kind, "message": message, "data": data}


class Ceph:
    def __init__(self, pool: str, conf: str, user: str, key_type: str = "") -> None:
        self.key_type = key_type
        limits = {"client_mount_timeout": CONNECT_S, "rados_mon_op_timeout": ANSWER_S, "rados_osd_op_timeout": ANSWER_S}
        quiet = {"log_file": "", "admin_socket": "", "rbd_cache": "false"}
        settings = {name: str(value) for name, value in (limits | quiet).items()}
        self.pool, self.cluster = pool, rados.Rados(conffile=conf, rados_id=user, conf=settings)
        self.cluster.connect()
        if not self.cluster.pool_exists(pool):
            raise Refused("VolumeError", f"Ceph has no pool {pool}: `ceph osd pool create`, then `rbd pool init`")
        self.objects = self.cluster.open_ioctx(pool)
        self.objects.set_osdmap_full_try()  # a volume of a full pool must be detached and deleted
        self._status: dict[str, Any] = {}
        self._summary: Any = None
        self._status_expires_at = 0.0
        self._has_trash = False

    def ask(self, prefix: str, monitor: str | None = None, **arguments: Any) -> Any:
        command = json.dumps({"prefix": prefix, "format": "json", **arguments})
        return _answer(prefix, *self.cluster.mon_command(command, b"", target=monitor))

    def monitors(self) -> list[dict[str, Any]]:
        found = [one["public_addrs"]["addrvec"][0]["addr"].rpartition(":") for one in self.ask("mon dump")["mons"]]
        return [{"address": address.strip("[]"), "port": int(port)} for address, _, port in found]

    def sessions(self) -> dict[str, str]:
        """Address -> user, of the clients that the monitors know now."""
        return {
            f"{address['addr']}/{address['nonce']}": session["entity_name"].removeprefix("client.")
            for monitor in self.ask("quorum_status")["quorum_names"]
            for session in self.ask("sessions", monitor)
            for address in session["addrs"]["addrvec"]
            if session["con_type"] == "client"
        }

    def blocklist(self, addresses: set[str]) -> None:
        """What this process or a later one then asks of an OSD, that OSD answers only when it knows of it."""
        addresses = {one for one in addresses if not one.endswith("/0")}  # that would be a whole machine
        for address in addresses:
            self.ask("osd blocklist", blocklistop="add", addr=address, expire=BLOCKLIST_S)
        if addresses:
            self.cluster.wait_for_latest_osdmap()

    def let_in(self, user: str, image: dict[str, Any], read_only: bool) -> str:
        """Its key. What it may write names no pool: who may write anything in a pool by name may have the monitors
        remove all its snapshots. An image's id is the only one in the cluster. QEMU watches the header also where it
        only reads, which Ceph counts as a write."""
        caps = [f"allow rwx object_prefix rbd_header.{image['id']}"]
        caps += [f"allow {'rx' if read_only else 'rwx'} object_prefix {image['data']}."]
        caps += [f"allow rx pool={self.pool} object_prefix {one}" for one in (f"rbd_id.{image['name']}", "rbd_info")]
        arguments: dict[str, Any] = {"entity": f"client.{user}", "caps": ["mon", MONITOR_CAPS, "osd", ", ".join(caps)]}
        if self.key_type:
            self.new_key_type()  # An older monitor would ignore the argument.
            arguments["key_type"] = self.key_type
        return str(self.ask("auth get-or-create", **arguments)[0]["key"])

    def new_key_type(self) -> str:
        """Return the type of the keys that nova0 creates. Ceph has only aes before 19.2.6 and 20.2.4."""
        monitors = self.ask("mon dump")
        allowed = [one["name"] for one in monitors.get("auth_allowed_ciphers", [{"name": "aes"}])]
        if self.key_type and self.key_type not in allowed:
            raise Refused(
                "VolumeError", f"Ceph does not allow the key type {self.key_type}: choose {' or '.join(allowed)}"
            )
        return str(self.key_type or monitors.get("auth_preferred_cipher", {"name": "aes"})["name"])

    def capacity(self) -> tuple[int, int]:
        """Bytes in all and free: as a manager has counted, else of all OSDs that are up."""
        osds = self._cached("osd dump")
        pool = next(one for one in osds["pools"] if one["pool_name"] == self.pool)
        counted = next((one["stats"] for one in self._cached("df")["pools"] if one["name"] == self.pool), None)
        if counted and counted["max_avail"] + counted["stored"]:
            used, free = counted["stored"], counted["max_avail"]
        else:
            command = json.dumps({"prefix": "perf dump", "logger": "osd", "format": "json"})
            up = [one["osd"] for one in osds["osds"] if one["up"] and one["in"]]
            disks = [_answer("perf dump", *self.cluster.osd_command(one, command, b""))["osd"] for one in up]
            used = sum(one["stat_bytes_used"] for one in disks) // pool["size"]
            free = max(0, int(sum(one["stat_bytes"] for one in disks) * osds["full_ratio"]) // pool["size"] - used)
        total = min(used + free, pool["quota_max_bytes"] or used + free)
        return total, min(free, max(0, total - used) if counted else total)

    def states(self) -> list[str]:
        """Return the worse of down and degraded, and of full and nearly_full, if they apply to this pool.

        Only the monitors are asked, because the OSDs of such a pool may not answer. A manager is not required.
        """
        osds, checks = self._cached("osd dump"), self._cached("health", detail="detail")["checks"]
        pool = next(one for one in osds["pools"] if one["pool_name"] == self.pool)
        flags = {*pool["flags_names"].split(","), *osds["flags"].split(",")}
        copies = pool["size"]
        if not all(one["up"] for one in osds["osds"]) or len(osds["osds"]) < copies:
            up = {one["osd"] for one in osds["osds"] if one["up"]}
            groups = (f"{pool['pool']}.{number:x}" for number in range(min(pool["pg_num"], MAX_MAPPED_GROUPS)))
            copies = min(len(up.intersection(self._cached("pg map", pgid=one)["acting"])) for one in groups)

        def names_pool(check: str) -> bool:
            details = checks.get(check, {}).get("detail", [])
            return any(one["message"].startswith(f"pg {pool['pool']}.") for one in details)

        found = []
        if copies < pool["min_size"] or "pausewr" in flags or names_pool("PG_AVAILABILITY"):
            found.append("down")
        elif copies < pool["size"] or "MON_DOWN" in checks or names_pool("PG_DEGRADED"):
            found.append("degraded")
        if flags & {"full", "full_quota"}:
            found.append("full")
        elif flags & {"nearfull", "backfillfull"}:
            found.append("nearly_full")
        return found

    def look(self, seen: list[str]) -> dict[str, Any]:
        """The pool's facts. Notes the clients of all its exports: one that is cut off later is in no list of Ceph's."""
        sessions = self.sessions() if seen or self._may_have_exports() else {}
        now = [f"{user} {address}" for address, user in sessions.items() if user.startswith("nova0_")]
        for client in set(now) - set(seen):
            record = Record(self, client.split("_")[1])
            if client.split()[0] in record.all("export"):
                record.put({f"client {client}": None})
        marks = Record(self, "pool")  # only who reaches the pool can claim its volumes
        if not marks.values:
            marks.put({secrets.token_hex(16): None})
        if not self._has_trash:  # librbd needs this object to remove an image, and cannot create it in a full pool.
            with contextlib.suppress(rados.Error), rados.WriteOpCtx() as operation:
                operation.new(rados.LIBRADOS_CREATE_IDEMPOTENT)
                self.objects.operate_write_op(operation, "rbd_trash")
                self._has_trash = True
        total, free = self.capacity()
        shared = f"{self.cluster.get_fsid()}:{self.objects.get_pool_id()}:{min(marks.values)}"
        return {"total": total, "free": free, "shared": shared, "seen": now, "states": self.states()}

    def poll(self, seen: list[str]) -> dict[str, Any]:
        """Repeat `look` in a long-lived process. Reuse the monitors' answers while the pool is unused and unchanged.

        The monitors write every command to their replicated audit log, but not a request for statistics. A ping would
        show Ceph's health without a command, but `ping_monitor` crashes connected clients of Ceph 16.
        """
        summary = self._summarize() if self._status and not seen else None
        if summary is None or summary != self._summary or time.monotonic() > self._status_expires_at:
            self._status, self._status_expires_at = {}, time.monotonic() + STATUS_MAX_AGE_S
        facts = self.look(seen)
        self._summary = None if facts["states"] else summary
        return facts

    def _summarize(self) -> tuple[int, int] | None:
        """Return the epoch of the OSD map as one OSD knows it, and the used GiB. Return None if no OSD is up."""
        osd = next((one["osd"] for one in self._cached("osd dump")["osds"] if one["up"]), None)
        if osd is None:
            return None
        status = self.cluster.osd_command(osd, json.dumps({"prefix": "status", "format": "json"}), b"")
        return _answer("status", *status)["newest_map"], self.cluster.get_cluster_stats()["kb_used"] >> 20

    def _cached(self, prefix: str, **arguments: Any) -> Any:
        """Return the monitors' answer to a query, which is sent only once until `poll` notices a change."""
        if (key := f"{prefix} {arguments}") not in self._status:
            self._status[key] = self.ask(prefix, **arguments)
        return self._status[key]

    def _may_have_exports(self) -> bool:
        """Return False only if no volume has an export. Every release records exports before it creates keys."""
        try:
            names = [name for name in rbd.RBD().list(self.objects) if name.startswith("volume-")]
            ids = {name.removeprefix("volume-").partition(".")[0] for name in names}
            return len(ids) > MAX_CHECKED_VOLUMES or any(Record(self, id).all("export") for id in ids)
        except (rados.Error, rbd.Error):
            return True


class Record:
    def __init__(self, ceph: Ceph, volume_id: str) -> None:
        self.objects, self.name = ceph.objects, f"nova0.{volume_id}"
        self.read()

    def read(self) -> None:
        self.values: dict[str, Any] = {}
        with contextlib.suppress(rados.ObjectNotFound):
            while True:
                with rados.ReadOpCtx() as operation:
                    found, _ = self.objects.get_omap_vals(operation, max(self.values, default=""), "", 512)
                    self.objects.operate_read_op(operation, self.name)
                    page = {key: json.loads(value) for key, value in found}
                self.values |= page
                if len(page) < 512:
                    return

    def all(self, kind: str) -> dict[str, Any]:
        return {key.partition(" ")[2]: value for key, value in self.values.items() if key.startswith(f"{kind} ")}

    def put(self, values: dict[str, Any], without: list[str] | None = None) -> None:
        with rados.WriteOpCtx() as operation:
            self.objects.set_omap(operation, tuple(values), tuple(json.dumps(one).encode() for one in values.values()))
            self.objects.remove_omap_keys(operation, tuple(without or ()))
            self.objects.operate_write_op(operation, self.name)
        self.values = {key: value for key, value in self.values.items() if key not in (without or ())} | values


class Volume:
    """The public methods are the requests. Those that change what a guest sees come with a generation."""

    def __init__(self, ceph: Ceph, volume_id: str) -> None:
        self.ceph, self.id, self.record = ceph, volume_id, Record(ceph, volume_id)

    @contextlib.contextmanager
    def alone(self, generation: int) -> Iterator[None]:
        """Each writes its name and then reads all, so of two at least one sees the other. The earlier generation
        gives way; a process of it that may still be at work is blocklisted."""
        me, record = f"worker {self.ceph.cluster.get_addrs()}", self.record
        record.put({f"generation {generation}": None, me: None})
        try:
            record.read()
            known = max(map(int, record.all("generation")))
            if known > generation:
                raise Refused(
                    "Stale", f"generation {generation} is older than {known}, which is recorded in Ceph", known=known
                )
            others = [f"worker {one}" for one in record.all("worker") if f"worker {one}" != me]
            if others:
                self.ceph.blocklist({one.split()[1] for one in others})
                record.put({}, without=others)
                record.read()
                if (known := max(map(int, record.all("generation")))) > generation:
                    raise Refused("Stale", f"generation {generation} is older than {known}", known=known)
            yield
        finally:
            older = [f"generation {one}" for one in record.all("generation") if int(one) < generation]
            record.put({}, without=[me, *older])

    def size(self) -> int | None:
        return self._current()["size"] if "current" in self.record.values else None

    def exports(self) -> list[dict[str, Any]]:
        return list(self.record.all("export").values())

    def set_exports(self, exports: list[dict[str, Any]]) -> dict[str, Any]:
        wanted = {self._user(json.dumps(one, sort_keys=True)): one for one in exports}
        self._close(but=set(wanted))
        if not wanted:
            return {}
        image, monitors = self._current(), self.ceph.monitors()
        self.record.put({f"export {user}": one for user, one in wanted.items()})
        return {one["name"]: self._target(user, image, one["read_only"], monitors) for user, one in wanted.items()}

    def begin_image(self, size: int, replaces: bool) -> dict[str, Any] | None:
        """An empty one that is not yet the volume, and never smaller. None where it was made already."""
        if not replaces and self.size():
            return None
        size = max(size, self._current()["size"]) if replaces else size
        image: dict[str, Any] = {"name": f"volume-{self.id}.{secrets.token_hex(4)}", "size": size}
        self.record.put({f"image {image['name']}": image})
        rbd.RBD().create(self.ceph.objects, image["name"], size, old_format=False, features=rbd.RBD_FEATURE_LAYERING)
        with rbd.Image(self.ceph.objects, image["name"], read_only=True) as made:
            image |= {"id": made.id(), "data": made.block_name_prefix()}
        self.record.put({f"image {image['name']}": image})
        return image

    def use_image(self, name: str) -> None:
        if self.record.all("image").get(name, {"unused": True}).get("unused") or self.record.all("export"):
            raise Refused("VolumeError", "another host changed the volume concurrently: try again")
        self.record.put({"current": name})

    def extend(self, size: int) -> None:
        image = self._current()
        with self._opened(image) as opened:
            if opened.size() < size:
                opened.resize(size, allow_shrink=False)
        self.record.put({f"image {image['name']}": image | {"size": max(size, image["size"])}})

    def snapshot(self, name: str) -> None:
        if not self._holder(name):
            with self._opened(self._current()) as opened:
                opened.create_snap(name)

    def snapshots(self) -> list[str]:
        names = (name for image in self.record.all("image").values() for name in self._snapshots(image))
        return [name for name in names if not name.startswith(MOMENT)]

    def delete_snapshot(self, name: str) -> None:
        if image := self._holder(name):
            with self._opened(image) as opened:
                opened.remove_snap(name)

    def delete(self) -> None:
        self._close(but=set())
        self.end_copies()
        self.record.put({}, without=["current"])

    def mark_unused(self) -> list[str]:
        """The images that are not the volume and hold no snapshot of it."""
        self.end_copies()
        current = self.record.values.get("current")
        unused = [
            image
            for name, image in self.record.all("image").items()
            if name != current and not (current and any(not one.startswith(MOMENT) for one in self._snapshots(image)))
        ]
        self.record.put({f"image {image['name']}": image | {"unused": True} for image in unused})
        return [image["name"] for image in unused]

    def remove_unused(self) -> None:
        """It takes long, and needs no generation: none of these is used again."""
        for name, image in self.record.all("image").items():
            if image.get("unused"):
                with contextlib.suppress(rbd.ImageNotFound):
                    self.ceph.blocklist(self._watchers(image))
                    for snapshot in self._snapshots(image):
                        with self._opened(image) as opened:
                            opened.remove_snap(snapshot)
                with contextlib.suppress(rbd.ImageNotFound):
                    rbd.RBD().remove(self.ceph.objects, name)
                if name in rbd.RBD().list(self.ceph.objects):  # librbd reports a failed move to the trash as ENOENT.
                    with self._opened(image) as opened:
                        opened.resize(0)
                    raise Refused(
                        "NoSpace", f"Ceph is full: the emptied image {name} will be removed when it has space"
                    )
                self.record.put({}, without=[f"image {name}"])

    def read_from(self, snapshot: str | None) -> dict[str, Any]:
        """For qemu-img: a snapshot, or one of this moment."""
        self.end_copies()
        if snapshot is None:
            self.snapshot(snapshot := MOMENT + secrets.token_hex(4))
        if (image := self._holder(snapshot)) is None:
            raise Refused("VolumeNotFound", f"volume {self.id} has no snapshot {snapshot}")
        return {"target": self._copier(image, True), "snapshot": snapshot, "size": self._snapshots(image)[snapshot]}

    def write_to(self, name: str) -> dict[str, Any]:
        return self._copier(self.record.all("image")[name], False)

    def changes(self, snapshot: str, since: str) -> dict[str, Any]:
        """Return a snapshot's `digest`, and the `extents` that differ from the backup `since`, or None if unknown.

        A guest that has missed the creation of a snapshot, for example during a partition, writes into that snapshot.
        No later diff shows such a write. The digest covers the versions of the snapshot's objects, and so reveals it.
        """
        if (image := self._holder(snapshot)) is None:
            raise Refused("VolumeError", "the snapshot was removed while it was copied: try again")
        base, sizes = self.record.all("backup").get(since), self._snapshots(image)
        if base and sizes.get(base["snapshot"]) == sizes.get(snapshot, 0):
            _, versions = self._diff(image, None, base["snapshot"])
            if _digest(versions) == base["digest"]:
                extents, changed = self._diff(image, base["snapshot"], snapshot)
                if base["snapshot"] in self._snapshots(image):
                    return {"extents": extents, "digest": _digest(versions | changed)}
        return {"extents": None, "digest": _digest(self._diff(image, None, snapshot)[1])}

    def end_copies(self, read: str | None = None, backup: dict[str, str] | None = None) -> None:
        """Remove the keys of copies, and the internal snapshots that no backup needs.

        `read` names a snapshot that must still exist, because a removed one reads as zeros. If `backup` has the
        snapshot's `digest` and the bitmap names `new` and `since`, that snapshot is kept for the next backup.
        """
        if read and not self._holder(read):
            raise Refused("VolumeError", "the snapshot was removed while it was copied: try again")
        for user in self.record.all("copier"):
            self.ceph.ask("auth rm", entity=f"client.{user}")
            self.record.put({}, without=[f"copier {user}"])
        if backup:
            repository = backup["new"].rpartition("-")[0]
            superseded = {name for name in self.record.all("backup") if name.startswith(repository)}
            superseded -= {backup["new"], backup["since"]}
            entry = {"snapshot": read, "digest": backup["digest"], "time": time.time()}
            self.record.put({f"backup {backup['new']}": entry}, without=[f"backup {name}" for name in superseded])
            self.delete_snapshot(OLD_CAPTURE)
        kept = self._prune_backups()
        for image in self.record.all("image").values():
            for name in () if image.get("unused") or not self.size() else self._snapshots(image):
                if name.startswith(MOMENT) and name not in kept:
                    with self._opened(image) as opened:
                        opened.remove_snap(name)

    def _prune_backups(self) -> set[str]:
        """Forget the backups that are too old, too many or not of the current image. Return the others' snapshots."""
        backups, present = self.record.all("backup"), self._snapshots(self._current()) if self.size() else {}
        usable = [name for name, one in backups.items() if one["snapshot"] in present]
        usable = [name for name in usable if abs(time.time() - backups[name]["time"]) < BACKUP_MAX_AGE_S]
        kept = sorted(usable, key=lambda name: backups[name]["time"])[-MAX_BACKUP_SNAPSHOTS:]
        if dropped := [f"backup {name}" for name in backups if name not in kept]:
            self.record.put({}, without=dropped)
        return {backups[name]["snapshot"] for name in kept}

    def _diff(
        self, image: dict[str, Any], since: str | None, snapshot: str
    ) -> tuple[list[tuple[int, int]], dict[int, int]]:
        """Return the extents that changed between two snapshots, and the later version of each of their objects.

        An object without data has the version 0. If `since` is None, the extents cover all data of the snapshot.
        """
        extents, versions = list[tuple[int, int]](), dict[int, int]()
        with self._opened(image, read_only=True) as opened:
            opened.set_snap(snapshot)
            opened.diff_iterate(0, opened.size(), since, lambda *one: extents.append(one[:2]), whole_object=True)
            object_bytes = opened.stat()["obj_size"]
            with self.ceph.cluster.open_ioctx2(opened.data_pool_id()) as objects:
                objects.set_read(opened.snap_get_id(snapshot))
                for offset, length in extents:
                    for number in range(offset // object_bytes, (offset + length - 1) // object_bytes + 1):
                        versions[number] = 0
                        with contextlib.suppress(rados.ObjectNotFound):
                            if objects.stat(f"{image['data']}.{number:016x}")[0]:
                                versions[number] = objects.get_last_version()
        return extents, versions

    def _close(self, but: set[str]) -> None:
        """Without its user no new process gets in. Those that are in are found three ways: noted earlier, in session
        with a monitor, or watching the image and not known to be somebody else's."""
        ceph, record = self.ceph, self.record
        going = set(record.all("export")) - but
        if not going:
            return
        for user in going:
            ceph.ask("auth rm", entity=f"client.{user}")
        watchers, sessions = self._watchers(self._current()), ceph.sessions()
        record.read()
        noted = {address: user for user, address in map(str.split, record.all("client"))}
        theirs = {address for address, user in noted.items() if user not in but}
        theirs |= {address for address, user in sessions.items() if user in going}
        theirs |= watchers - set(sessions) - set(noted)
        ceph.blocklist(theirs)
        if theirs and (left := theirs & self._watchers(self._current())):
            raise Refused(
                "VolumeError", f"Ceph has not blocked {', '.join(sorted(left))} yet: see `ceph osd blocklist ls`"
            )
        clients = [f"client {user} {address}" for address, user in noted.items() if user not in but]
        record.put({}, without=[*clients, *(f"export {user}" for user in going)])

    def _user(self, of: str) -> str:
        return f"nova0_{self.id}_{hashlib.sha256(of.encode()).hexdigest()[:16]}"

    def _copier(self, image: dict[str, Any], read_only: bool) -> dict[str, Any]:
        user = self._user(secrets.token_hex())
        self.record.put({f"copier {user}": None})
        return self._target(user, image, read_only, self.ceph.monitors())

    def _target(self, user: str, image: dict[str, Any], read_only: bool, monitors: Any) -> dict[str, Any]:
        key = self.ceph.let_in(user, image, read_only)
        return {
            "type": "rbd",
            "monitors": monitors,
            "pool": self.ceph.pool,
            "image": image["name"],
            "user": user,
            "key": key,
        }

    def _current(self) -> dict[str, Any]:
        if "current" not in self.record.values:
            raise Refused("VolumeNotFound", f"volume {self.id} is not in Ceph's pool {self.ceph.pool}")
        return dict(self.record.all("image")[self.record.values["current"]])

    def _holder(self, snapshot: str) -> dict[str, Any] | None:
        return next((one for one in self.record.all("image").values() if snapshot in self._snapshots(one)), None)

    def _snapshots(self, image: dict[str, Any]) -> dict[str, int]:
        with contextlib.suppress(rbd.ImageNotFound), self._opened(image, read_only=True) as opened:
            return {one["name"]: one["size"] for one in opened.list_snaps()}
        return {}

    def _watchers(self, image: dict[str, Any]) -> set[str]:
        with rbd.Image(self.ceph.objects, image["name"], read_only=True) as opened:
            return {one["addr"] for one in opened.watchers_list()}

    @contextlib.contextmanager
    def _opened(self, image: dict[str, Any], read_only: bool = False) -> Iterator[Any]:
        """An export that writes may write the image's header, and have it name another volume's bytes."""
        with rbd.Image(self.ceph.objects, image["name"], read_only=read_only) as opened:
            if "data" in image and opened.block_name_prefix() != image["data"]:
                raise Refused(
                    "VolumeError", f"the header of {image['name']} was forged: check the hosts that had access to it"
                )
            yield opened


def _digest(versions: dict[int, int]) -> str:
    return hashlib.sha256(json.dumps(sorted(one for one in versions.items() if one[1])).encode()).hexdigest()


def _answer(command: str, code: int, output: bytes, words: str) -> Any:
    if code:
        raise rados.OSError(f"`{command}`: {words}", errno=-code)
    return json.loads(output) if output.strip() else None


_connected = functools.cache(Ceph)


def serve(request: dict[str, Any]) -> Any:
    ceph, arguments = _connected(**request["ceph"]), request["arguments"]
    if request["volume"] is None:
        return getattr(ceph, request["action"])(**arguments)
    volume = Volume(ceph, request["volume"])
    with contextlib.nullcontext() if request["generation"] is None else volume.alone(request["generation"]):
        return getattr(volume, request["action"])(**arguments)


def respond(line: str) -> None:
    """Serve one request, and print its result or its error."""
    try:
        answer = {"value": serve(json.loads(line))}
    except Refused as error:
        answer = error.answer
    except (rados.Error, rbd.Error) as error:
        full = abs(getattr(error, "errno", None) or 0) in (errno.ENOSPC, errno.EDQUOT)
        remedy = "free space in the pool" if full else "see `ceph -s` with this pool's configuration file and user"
        answer = Refused("NoSpace" if full else "VolumeError", f"Ceph: {error}: {remedy}").answer
    print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    for request_line in sys.stdin:
        respond(request_line)
