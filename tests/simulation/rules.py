"""The rules for operations, addresses, plans and usage. tests/operations/checker.py has more for a cloud at rest."""

import json

from nova0.host.volumes.driver import CAPTURE_SNAPSHOT
from nova0.objects.network.topology import tap_name
from nova0.objects.states import PowerState
from tests.operations.checker import _differ as differ
from tests.simulation import causes
from tests.simulation.cloud import ON
from tests.simulation.system.kernel import KERNEL

# An operation of each kind ends in one of these states. Every other kind keeps the server's state.
ENDS = {
    **dict.fromkeys(("start", "unpause", "resume", "reboot", "unrescue", "unshelve"), ("active",)),
    "restore": ("active", "resized", "rescued", "shelved", "shelved_offloaded"),
    **dict.fromkeys(("boot", "confirm_resize", "revert_resize", "evacuate", "recover"), ("active", "stopped")),
    **dict.fromkeys(("resize", "migrate"), ("resized",)),
    "stop": ("stopped",),
    "pause": ("paused",),
    "suspend": ("suspended",),
    "rescue": ("rescued",),
    "shelve": ("shelved",),
    "shelve_offload": ("shelved_offloaded",),
    "soft_delete": ("soft-delete",),
    "delete": ("deleted",),
}
STARTS_AGAIN = ("rebuild", "restore_snapshot", "restore_plan_backup", "restore_backup")
# A failed rebuild ends in ERROR as in Nova. A restore does so if its volumes cannot be reverted either.
ERROR_AFTER_ROLLBACK = ("rebuild", "restore_backup")
# A copy does not count while a rollback of its run can still delete it.
_GOOD = """status IN ('available', 'restoring', 'backing-up') AND coalesce(set_id, '') NOT IN (
    SELECT data ->> 'set_id' FROM operation WHERE kind = 'save_volumes' AND finished_at IS NULL AND NOT past_return)"""
_PLAN_COPIES = f"""
    SELECT p.id, c.volume_id, c.id, c.created_at FROM backup_plan AS p JOIN (
        SELECT id, volume_id, plan_id, created_at FROM volume_snapshot WHERE {_GOOD} AND NOT is_managed
        UNION ALL SELECT id, volume_id, plan_id, created_at FROM volume_backup WHERE {_GOOD} AND NOT is_managed
    ) AS c ON c.plan_id = p.id
    UNION ALL SELECT p.id, server.value, i.id, i.created_at FROM backup_plan AS p
        JOIN image_properties AS type ON type.key = 'backup_type' AND type.value = p.period || '-' || substr(p.id, 1, 8)
        JOIN image_properties AS server ON server.owner = type.owner AND server.key = 'instance_uuid'
        JOIN image AS i ON i.id = type.owner AND i.status = 'active' AND i.deleted_at IS NULL
    ORDER BY 4, 3
"""
_EXISTING = """
    SELECT uuid FROM instance WHERE deleted_at IS NULL UNION ALL SELECT id FROM volume
    UNION ALL SELECT id FROM volume_snapshot UNION ALL SELECT id FROM volume_backup
"""


class Kept:
    """Follows the resources that the owner has created. None may disappear before its time."""

    def __init__(self, lab):
        self._lab, self._until, self._parents, self._released = lab, {}, {}, set()
        lab.cloud.on_rollback.append(lambda _: self.clear())

    def add(self, id, for_s=None, parent=""):
        if self._released.isdisjoint((id, parent)):  # A deletion may overtake the answer.
            self._until[id], self._parents[id] = KERNEL.true_time() + (for_s or float("inf")) - 5, parent

    def release(self, id, after_s=0):
        self._released.add(id)
        for one in self._until:
            if id in (one, self._parents[one]):
                self._until[one] = min(self._until[one], KERNEL.true_time() + after_s - 5)

    def clear(self):
        self._until.clear()

    def complaints(self):
        existing = {id for (id,) in self._lab.sql(_EXISTING)} | self._lab.cloud.given_up
        for id, until in list(self._until.items()):
            is_late = until == float("inf") or not self._lab.cloud.had_wrong_clock
            if id not in existing and KERNEL.true_time() < until and is_late:
                yield f"{id} is gone, although nobody has asked for that"
            elif id not in existing:
                del self._until[id]


class Rules:
    def __init__(self, lab):
        self._lab, self._cloud, self._sql = lab, lab.cloud, lab.cloud.sql
        self._began = {}  # Each server has its latest operation, and its state and host before it.
        self._copies = {}  # Each plan and target have the IDs of their good copies, oldest first.
        self._created_at, self._volumes, self._verified = {}, set(), set()
        self._cloud.conductor.before_step.append(self._note_state)
        self._cloud.conductor.after_run += [self._verify_end, self._verify_addresses, self._verify_plans]
        self._cloud.conductor.after_run.append(self._verify_failed_extension)
        self._cloud.on_rollback.append(self._forget)

    def _forget(self, _):
        self._began.clear(), self._copies.clear(), self._volumes.clear()
        self._verified |= {id for (id,) in self._sql("SELECT uuid FROM operation")}

    def _note_state(self, operation):
        row = operation.row
        if self._cloud.is_rolling_back:  # During a promotion, the queries still read the old controller's database.
            return
        if row.subject_kind == "server" and self._began.get(row.subject, [""])[0] != row.uuid:
            state, host = self._state(row.subject)
            guests = [self._cloud.guests(one).get(row.subject, {}) for one in self._cloud.hosts if one.name == host]
            is_paused = state == "active" and guests and guests[0].get("power") == PowerState.PAUSED
            self._began[row.subject] = row.uuid, state, host, is_paused  # A failed resume may await its retry.

    def _state(self, server):
        return self._sql("SELECT vm_state, host FROM instance WHERE uuid = ?", server)[0]

    def _verify_end(self, operation):
        """Check that an operation has had its effect, or else that it has left its server as it was."""
        row, cloud = operation.row, self._cloud
        if row.subject_kind != "server" or self._began.get(row.subject, [""])[0] != row.uuid or cloud.is_rolling_back:
            return
        [(state, is_past_return)] = self._sql("SELECT state, past_return FROM operation WHERE uuid = ?", row.uuid)
        (_, before, source, was_paused), (after, host) = self._began[row.subject], self._state(row.subject)
        wanted = ENDS.get(row.kind, (before,))
        if row.kind in STARTS_AGAIN:
            wanted = ("stopped", "active") if before == "stopped" else ("active",)
        if cloud.causes - causes.LEAVE_GUESTS_ALONE:
            return
        if state == "done" and (after not in wanted or (row.kind.endswith("migrate") and host == source)):
            KERNEL.fail(f"{row.kind} of {row.subject} is done, and has left it {after} on {host}")
        also = ["error"] * (row.kind in ERROR_AFTER_ROLLBACK) + ["paused"] * bool(was_paused)
        also += ["stopped", "active"] * (before == "paused")  # Its memory is lost.
        is_as_before = host == source and after in (before, *also)
        if state == "failed" and operation.undo and not is_past_return and not is_as_before:
            KERNEL.fail(
                f"{row.kind} of {row.subject} was rolled back, but {before} on {source} is now {after} on {host}"
            )

    def _verify_failed_extension(self, operation):
        """Check the size at once, because the rules at rest ignore a volume in an error state."""
        if (row := operation.row).kind == "volume.resize" and not self._cloud.is_rolling_back:
            for before, after in self._sql(_SIZES_AFTER_A_FAILURE, row.uuid):
                if after != before:
                    KERNEL.fail(f"the extension of {row.subject} has failed, but its {before} GiB are now {after}")

    def _verify_addresses(self, operation):
        """Check that a guest which may run has its ports, their addresses and its allocation, unless it is fenced."""
        id, cloud = operation.row.subject, self._cloud
        if operation.row.subject_kind != "server" or cloud.rollbacks or cloud.is_rolling_back:
            return
        if self._sql(_IS_NOWHERE_WITH_A_CLAIM, id):
            KERNEL.fail(f"{id} is on no host, but still has an allocation")
        for machine in cloud.hosts:
            guest = cloud.guests(machine).get(id)
            may_run = guest and guest["power"] in ON and guest["migration"] != "held"
            if may_run and self._sql(_IS_UNFENCED, machine.name):
                taps = {tap_name(port) for (port,) in self._sql(_PORTS_WITH_ADDRESSES, id)}
                if lost := guest["macs"].keys() - taps:
                    KERNEL.fail(f"{id} runs on {machine.name}, but the addresses of {sorted(lost)} are free")
                if not self._sql("SELECT 1 FROM claim WHERE instance_uuid = ? AND host = ?", id, machine.name):
                    KERNEL.fail(f"{id} runs on {machine.name}, but has no allocation there")

    def _verify_plans(self, _=None):
        """Check that a plan deletes a good copy only if it has as many newer ones as it promises."""
        if self._cloud.is_rolling_back:
            return
        current = {}
        for plan, target, copy, created_at in self._sql(_PLAN_COPIES):
            self._created_at[copy] = created_at
            current.setdefault((plan, target), []).append(copy)
        self._volumes |= {id for (id,) in self._sql("SELECT id FROM volume WHERE project_id <> 'migration'")}
        for key in {**self._copies, **current}:
            good, known = current.get(key, []), self._copies.get(key, [])
            ordered = [*known, *(one for one in good if one not in known)]
            for copy in (one for one in known if one not in good):
                # A clock that is wrong, or that a restart corrects after its drift, changes the order of the dates.
                later = ordered[0 if self._cloud.had_wrong_clock else ordered.index(copy) :]
                newer = [one for one in good if one in later or self._created_at[one] > self._created_at[copy]]
                rotation = self._sql("SELECT rotation FROM backup_plan WHERE id = ?", key[0])
                if rotation and len(newer) < rotation[0][0] and self._sql(_IS_IN_USE, key[1], key[1]):
                    KERNEL.fail(f"plan {key[0]} has deleted {copy} of {key[1]}, and has only the newer copies {newer}")
            self._copies[key] = [one for one in ordered if one in good]
            KERNEL.counts["rotated copies"] += len(ordered) - len(self._copies[key])

    def verify_operations(self):
        """Check that a cause explains each failure since the last call."""
        failed = "SELECT uuid, kind, subject, error FROM operation WHERE state <> 'done' AND finished_at IS NOT NULL"
        for id, kind, subject, error in self._sql(failed):
            if id in self._verified:
                continue
            known = self._cloud.causes | {cause for (cause,) in self._sql(_AFTER_A_FAILED_DELETION, subject, id)}
            if not causes.explains_failure(known, f"{kind}: {error}"):
                known = sorted(known)
                KERNEL.fail(f"{kind} of {subject} has failed, which the faults {known} cannot explain: {error}")
            self._verified.add(id)

    def complaints(self):
        """Yield what is wrong in a cloud at rest."""
        self._verify_plans()
        yield from self._usage()
        yield from self._pools()
        yield from self._guests()
        for (plan, target), copies in self._copies.items():
            if self._sql(_KEEPS_FEWER_IMAGES, plan, len(copies), target):
                yield f"plan {plan} keeps too many copies of {target}: {copies}"
        for table in ("volume", "volume_snapshot", "volume_backup"):
            query = f"SELECT id, status FROM {table} WHERE status LIKE '%ing%' AND status NOT LIKE 'error%'"
            yield from differ(f"unfinished rows of {table}", self._sql(query), [])

    def _usage(self):
        query = "SELECT uuid FROM instance WHERE launched_at > 0 AND (deleted_at IS NULL) <> (terminated_at IS NULL)"
        yield from differ("usage records that do not end with their servers", self._sql(query), [])
        counted = {id for (id,) in self._sql("SELECT resource_id FROM volume_usage UNION SELECT id FROM volume")}
        if not KERNEL.skipped_s:  # Old records may be purged.
            yield from differ("deleted volumes without a usage record", self._volumes - counted, [])

    def _pools(self):
        """Compare the volumes, their sizes and their snapshots with the pools."""
        rows = self._sql("SELECT id, coalesce(name_id, id), host, size_gb, status FROM volume")
        for host, pool in self._cloud.pools().items():
            here = {name: (id, size_gb, status) for id, name, on, size_gb, status in rows if on == host}
            usable = {name for name, (_, _, status) in here.items() if not status.startswith("error")}
            yield from differ(f"{host}: volumes", pool.volumes.keys() - (here.keys() - usable), usable)
            copies = self._lab.host_dirs[host].glob("volume-copies/*")
            yield from differ(f"{host}: volume copies", [one.name for one in copies], [])
            for name in usable & pool.volumes.keys():
                (id, size_gb, _), found = here[name], pool.volumes[name]
                listed = dict(self._sql("SELECT id, status FROM volume_snapshot WHERE volume_id = ?", id))
                good = {one for one, status in listed.items() if not status.startswith("error")}
                kept = found.snapshots - (listed.keys() - good) - {CAPTURE_SNAPSHOT}  # The next backup removes that.
                yield from differ(f"{host}: snapshots of {id}", kept, good)
                yield from differ(f"{host}: the size of {id}", [found.size_gb], [size_gb])

    def _guests(self):
        for machine in self._cloud.hosts:
            for id, guest in self._cloud.guests(machine).items():
                if guest["power"] in ON and (guest["frozen"] or guest["mirrors"] or guest["migration"]):
                    yield f"an operation has left its guest {id} on {machine.name} as {guest}"
                rows = self._sql("SELECT contents FROM server_snapshot WHERE instance_uuid = ?", id)
                listed = {name for (text,) in rows for name in json.loads(text).get("disks", {}).values()}
                files = {one.stem for one in (machine.state / "instances" / id).rglob("*.snapshot")}
                yield from differ(f"{machine.name}: snapshots of {id}", files - listed, [])


_IS_NOWHERE_WITH_A_CLAIM = """SELECT 1 FROM instance JOIN claim ON instance_uuid = uuid
    WHERE uuid = ? AND instance.host IS NULL AND task_state IS NULL"""
_AFTER_A_FAILED_DELETION = """SELECT 'failed_deletion' FROM operation WHERE subject = ? AND kind = 'delete'
    AND state = 'failed' AND id < (SELECT id FROM operation WHERE uuid = ?)"""
_SIZES_AFTER_A_FAILURE = """SELECT data ->> 'size_before', size_gb
    FROM operation AS o JOIN volume ON volume.id = subject
    WHERE uuid = ? AND state = 'failed' AND o.id = (SELECT max(id) FROM operation WHERE subject = o.subject)"""
_IS_UNFENCED = "SELECT 1 FROM host WHERE host = ? AND NOT forced_down"
_PORTS_WITH_ADDRESSES = "SELECT id FROM port WHERE device_id = ? AND id IN (SELECT port_id FROM fixed_address)"
_IS_IN_USE = """SELECT 1 FROM volume WHERE id = ? AND status NOT LIKE '%deleting'
    UNION ALL SELECT 1 FROM instance WHERE uuid = ? AND deleted_at IS NULL"""
_KEEPS_FEWER_IMAGES = "SELECT 1 FROM backup_plan, instance WHERE backup_plan.id = ? AND rotation < ? AND uuid = ?"
