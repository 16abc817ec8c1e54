"""What must hold of a cloud at rest, whatever happened to it: of the requests it answered, and of all that it has."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import msgspec

from nova0.host.virt.driver import config_drive_name, disk_name, nvram_name
from nova0.objects.instance import BlankDisk, storage_of
from nova0.objects.network.topology import tap_name
from tests.operations.client import Client
from tests.waiting import wait_until

_FAILED_RESTORE = "SELECT 'failed' FROM instance_fault WHERE instance_uuid = ? AND message LIKE 'recover failed%'"
POWER = {"active": 1, "paused": 3, "stopped": 4, "suspended": 7, "shelved": 4, "soft-delete": 4}
DELETES = ("delete", "forceDelete")


def settle(cloud: Client) -> None:
    """Wait until all is sound, as hosts pay their debts and compare their guests. Fails with what is not."""
    found: list[str] = []

    def sound() -> bool:
        cloud.wait_idle()
        try:
            found[:] = complaints(cloud)
        except FileNotFoundError as error:  # removed while it was looked at
            found[:] = [str(error)]
        if found:
            cloud.compare()
        return not found

    wait_until(sound, lambda: "\n".join(found), timeout_s=cloud.timeout_s, interval_s=cloud.pause_s)
    cloud.history.clear()


def complaints(cloud: Client) -> list[str]:
    names = ["uuid", "name", "vm_state", "task_state", "host", "shelved_image_id", "spec", "launched_at"]
    rows = cloud.sql(f"SELECT {', '.join(names)} FROM instance WHERE deleted_at IS NULL")
    servers = {row[0]: dict(zip(names, row, strict=True)) | json.loads(row[6]) for row in rows}
    open_moves = "SELECT instance_uuid, source_compute, old_disk, old_flavor FROM migration WHERE status = 'finished'"
    moves = {uuid: (source, disk, json.loads(flavor)) for uuid, source, disk, flavor in cloud.sql(open_moves)}
    found = [*cloud.violations, *_history(cloud, servers), *_store(cloud, servers, moves), *_images(cloud, servers)]
    found += _volumes(cloud, servers)
    for host in cloud.host_dirs:
        found += (f"{host}: {one}" for one in _host(cloud, host, servers, moves))
    return found


def _differ(what: str, found: Iterable[Any], wanted: Iterable[Any]) -> Iterator[str]:
    found, wanted = Counter(found), Counter(wanted)
    if found != wanted:
        yield f"{what}: too many {list(found - wanted)}, missing {list(wanted - found)}"


def _history(cloud: Client, servers: dict[str, Any]) -> Iterator[str]:
    """What was acknowledged ran once and was notified; what was refused was not done."""
    notified: dict[str, list[str]] = {}
    query = "SELECT event_type, payload FROM outbox WHERE event_type LIKE ? ORDER BY id DESC LIMIT ?"
    for event_type, text in reversed(cloud.sql(query, "instance.%", 10 * len(cloud.history) + cloud.other_events)):
        notified.setdefault(json.loads(text)["payload"]["nova_object.data"]["request_id"], []).append(
            event_type.rpartition(".")[2]
        )
    for asked in cloud.history:
        ran = cloud.sql(
            "SELECT state, error, kind FROM operation WHERE subject = ? AND request_id = ?",
            asked.server,
            asked.request_id,
        )
        if asked.status == 500:
            yield f"a fault of the API: {asked}"
        if asked.status is None or asked.status >= 400:
            if asked.status not in (None, 404) and any(state == "done" for state, _, _ in ran):
                yield f"refused, and done: {asked}"
        elif len(ran) != 1 and (ran or asked.what not in DELETES):  # a second delete joins the first
            yield f"acknowledged, and run {len(ran)} times: {asked}"
        for state, error, kind in ran:
            if notified.get(asked.request_id) != ["start", "end" if state == "done" else "error"]:
                yield f"notified {notified.get(asked.request_id)}: {asked}"
            if kind == "delete" and asked.server in servers and "No space left" not in str(error):
                later = str(error).removeprefix("superseded by ")  # which is judged in its turn
                if not cloud.sql("SELECT 1 FROM operation WHERE uuid = ? AND kind = 'delete'", later):
                    yield f"deleted, and there: {asked} {error}"
            if re.search(r"(Key|Type|Value|Attribute|Integrity|Assertion)Error|DoesNotExist|be recorded", str(error)):
                yield f"a fault of nova0: {error}"


def _store(cloud: Client, servers: dict[str, Any], moves: dict[str, Any]) -> Iterator[str]:
    for what, query in {
        "debts": "SELECT host, method, subject FROM debt",
        "tasks without an operation": "SELECT uuid, task_state FROM instance WHERE task_state IS NOT NULL "
        "OR vm_state = 'building'",
        "actions without an end": "SELECT action FROM instance_action WHERE finish_time IS NULL",
        "migrations in mid-move": "SELECT uuid, status FROM migration WHERE more_vcpus + more_memory_mb > 0 "
        "OR status NOT IN ('finished', 'confirmed', 'reverted', 'error', 'completed', 'cancelled', 'done', 'failed')",
        "addresses without a port": "SELECT ip_address FROM fixed_address WHERE port_id NOT IN (SELECT id FROM port)",
        "start permissions of moves": "SELECT host FROM start_permission WHERE after IS NOT NULL",
        "secrets": "SELECT kind FROM operation WHERE data LIKE '%\"secret\"%'",
        "sums that are not those of the claims": "SELECT host FROM host WHERE memory_mb_used != "
        "(SELECT coalesce(sum(memory_mb), 0) FROM claim WHERE claim.host = host.host)",
    }.items():
        yield from _differ(what, cloud.sql(query), [])
    claims = [(uuid, one["host"], "run", one["flavor"]["memory_mb"]) for uuid, one in servers.items() if one["host"]]
    evicted = {source for source, _, _ in moves.values()} - {host for (host,) in cloud.sql("SELECT host FROM host")}
    claims += [(uuid, at, "move", flavor["memory_mb"]) for uuid, (at, _, flavor) in moves.items() if at not in evicted]
    yield from _differ("claims", cloud.sql("SELECT instance_uuid, host, purpose, memory_mb FROM claim"), claims)
    ports = dict(cloud.sql("SELECT id, device_id FROM port WHERE device_id != '' OR made_by_us"))
    yield from _differ("ports of no server", set(ports.values()) - servers.keys(), [])
    bound = {
        (port, host, host == servers.get(uuid, {}).get("host"))
        for port in ports
        for uuid, host, _, _ in claims
        if uuid == ports[port]
    }
    yield from _differ("bindings", cloud.sql("SELECT port_id, host, active FROM port_binding"), bound)
    for uuid, one in servers.items():
        shelved = one["shelved_image_id"] or one.get("shelved")
        has = {"resized": uuid in moves, "rescued": one.get("rescue"), "shelved": shelved}
        for state, held in has.items():
            if (
                one["vm_state"] != "soft-delete"
                and one["vm_state"].startswith(state) != bool(held)
                and one["vm_state"] != "error"
            ):
                yield f"{uuid} is {one['vm_state']}, and has {has}"
        restores = cloud.sql("SELECT state FROM operation WHERE subject = ? AND kind = 'recover' ORDER BY id", uuid)
        if not restores and one["vm_state"] == "error":  # Old operations are purged, but the newest fault stays.
            restores = cloud.sql(_FAILED_RESTORE, uuid)
        if one["launched_at"] and not (one["host"] or shelved) and restores[-1:] in ([], [("done",)]):
            yield f"{uuid} is nowhere"
    # The limits are those of the client's project, and each student has a project with a quota of its own.
    projects = "SELECT id FROM project WHERE extra LIKE ?"
    query = f"SELECT uuid FROM instance WHERE project_id IN ({projects})"
    students = {id for (id,) in cloud.sql(query, "%nova0:class%")}
    own = (one for uuid, one in servers.items() if uuid not in students)
    counted = [one["flavor"]["memory_mb"] for one in own if one["vm_state"] != "soft-delete"]
    answer = cloud.request("GET", "/v2.1/limits")
    assert answer.ok, answer.text
    used = answer.json()["limits"]["absolute"]
    yield from _differ("quota", [(used["totalInstancesUsed"], used["totalRAMUsed"])], [(len(counted), sum(counted))])


def _volumes(cloud: Client, servers: dict[str, Any]) -> Iterator[str]:
    """Only the host of a server has a way to its volumes, and a guest that runs has all of them."""
    rows = cloud.sql("SELECT id, volume_id, server_id, status FROM volume_attachment WHERE device IS NOT NULL")
    mounts = dict(cloud.sql("SELECT id, coalesce(mount_id, id) FROM volume_attachment"))  # Containers can share one.
    yield from _differ("attachments of no server", {server for _, _, server, _ in rows} - servers.keys(), [])
    rows = [(id, volume, servers[server], status) for id, volume, server, status in rows if server in servers]
    begun = [(volume, status) for _, volume, server, status in rows if status != "attached" and server["launched_at"]]
    yield from _differ("attachments in mid-change", begun, [])
    yield from _differ("exports that are owed", cloud.sql("SELECT subject FROM debt WHERE method = 'set_exports'"), [])
    held = cloud.sql("SELECT id FROM volume WHERE status IN ('in-use', 'reserved', 'attaching', 'detaching')")
    had = cloud.sql("SELECT volume_id FROM volume_attachment")
    yield from _differ("volumes that nobody holds", set(held) - set(had), [])
    moving = "SELECT id FROM volume WHERE migration_status NOT IN ('success', 'error')"
    yield from _differ("volumes in mid-migration", cloud.sql(moving), [])
    exports = cloud.sql(
        "SELECT e.attachment_id, e.host, coalesce(v.name_id, e.volume_id) FROM volume_export AS e "
        "LEFT JOIN volume AS v ON v.id = e.volume_id"
    )
    placed = {(id, server["host"]) for id, _, server, _ in rows}
    yield from _differ("exports of other hosts", {export[:2] for export in exports} - placed, [])
    exported = [mounts[id] for id, _, _ in exports if id in mounts]
    yield from _differ("exports of one mount", exported, set(exported))
    placed = {(mounts[id], host) for id, host in placed}
    if (opened := cloud.exports()) is not None:
        yield from _differ("open exports", opened, [(volume, host) for _, host, volume in exports])
    for host in cloud.host_dirs:
        connectors = cloud.connectors(host)
        yield from _differ(f"connectors on {host}", {(id, host) for id in connectors or ()} - placed, [])
        for uuid, guest in cloud.guests(host).items():
            if guest["power"] == 1 and "volumes" in guest:
                its = {id for id, _, server, _ in rows if server["uuid"] == uuid}
                yield from _differ(f"volumes of {uuid}", list(guest["volumes"]), its)
                served = {mounts.get(id) for id, to, _ in exports if to == host}
                yield from _differ(f"{uuid} lacks exports", {mounts[id] for id in its} - served, [])


def _images(cloud: Client, servers: dict[str, Any]) -> Iterator[str]:
    folder, images = (
        cloud.controller_dir / "images",
        cloud.sql("SELECT id, status, protected FROM image WHERE deleted_at IS NULL"),
    )
    yield from _differ("images without bytes", [id for id, status, _ in images if status != "active"], [])
    backups = cloud.sql("SELECT DISTINCT stored_as FROM volume_backup WHERE stored_as IS NOT NULL AND store = 'file'")
    listed = [id for id, _, _ in images]
    listed += [f"backup-{id}{part}" for (id,) in backups for part in ("", "-index", "-manifest")]
    files = [file.name for file in folder.iterdir() if file.is_file()]
    locks = [name for name in files if name.startswith("copying-") and not (folder / name).stat().st_size]
    yield from _differ("files of images", files, listed + locks)  # A crash leaves such an empty file.
    shelved = {one["shelved_image_id"]: one for one in servers.values() if one["shelved_image_id"]}
    yield from _differ("images of shelved servers", [id for id, _, protected in images if protected], list(shelved))
    for image, server in shelved.items():
        yield from _data(cloud, folder / image, server)


def _host(cloud: Client, host: str, servers: dict[str, Any], moves: dict[str, Any]) -> Iterator[str]:
    folder, guests = cloud.host_dirs[host], cloud.guests(host)
    disks = {uuid: [one["disk"]] for uuid, one in servers.items() if one["host"] == host}
    for uuid, (source, disk, _) in moves.items():
        if source == host and uuid in servers:
            disks.setdefault(uuid, []).append(disk)
    ports = [(tap_name(id), uuid) for id, uuid in cloud.sql("SELECT id, device_id FROM port") if uuid in disks]
    yield from _differ("guests", list(guests), list(disks))
    yield from _differ("folders", [one.name for one in folder.glob("instances/[!.]*")], list(disks))
    yield from _differ("records", [one.stem for one in folder.glob("instances-records/*.json")], list(disks))
    yield from _differ("copies", [one.name for one in folder.glob("images/_transfers/*")], [])
    yield from _differ("taps", (cloud.taps(host) or set()) - {tap for tap, _ in ports}, [])
    shared = {uuid: [disk for disk in each if storage_of(disk)] for uuid, each in disks.items()}
    if cloud.shared:
        there = [(one.parent.name, one.name) for one in cloud.shared.glob(f"{host}/*/*")]
        yield from _differ("shared disks", there, [(uuid, disk_name(one)) for uuid in shared for one in shared[uuid]])
        yield from _differ("shared folders", {one.name for one in cloud.shared.glob(f"{host}/*")} - disks.keys(), [])
    for uuid in disks.keys() & guests.keys():
        server, guest = servers[uuid], guests[uuid]
        boots = (server.get("rescue") or server)["disk"]
        files = {
            name(disk)
            for disk in (*disks[uuid], *[boots] * (server["host"] == host))
            for name in (disk_name, config_drive_name, nvram_name)
        }
        blanks = msgspec.convert(server.get("blanks", []), list[BlankDisk])
        files |= {disk_name(blank.beside(disk)) for blank in blanks for disk in disks[uuid]}
        yield from _differ(f"disks of {uuid}", {one.name for one in folder.glob(f"instances/{uuid}/disk*")} - files, [])
        for disk in disks[uuid]:
            yield from _data(cloud, cloud.disk(host, uuid, disk), server)
        power = 4 if guest["power"] == 6 else guest["power"]  # one that crashed is off
        if power != (POWER.get(server["vm_state"], power) if server["host"] == host else 4):
            yield f"{uuid} is {server['vm_state']} on {server['host']}, and here in power state {guest['power']}"
        if guest["power"] == 1:
            runs_as = (boots if server.get("root_volume") else guest["disk"], guest["memory_mb"])
            yield from _differ(f"what {uuid} runs as", [runs_as], [(boots, server["flavor"]["memory_mb"])])
            if "cdrom" in guest and not server.get("rescue"):
                medium = (server.get("cdrom") or {}).get("image") or {"id": ""}
                yield from _differ(f"the CD of {uuid}", [guest["cdrom"]], [medium["id"]])
            yield from _differ(f"interfaces of {uuid}", list(guest["macs"]), [tap for tap, of in ports if of == uuid])


def _data(cloud: Client, file: Path, server: dict[str, Any]) -> Iterator[str]:
    if server.get("root_volume"):
        yield from _differ("root disks beside a volume", [file] * file.exists(), [])
    elif cloud.marks_disks and (not file.exists() or file.read_text() != f"{server['uuid']} {server['name']}"):
        yield f"the data of {server['uuid']} is not in {file}"
