"""Every operation as a row: how it is asked for, what comes before it, and how it ends. The crash matrix and the
explorer take theirs from here; a test fails for an operation that has none."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any
from uuid import uuid4

from nova0.controller.caller import Caller
from nova0.controller.compute.service import server_actions
from nova0.controller.context import RequestContext
from tests.operations.client import HOST, Asked, Client

Ask = Callable[[Client, str], Asked]
OPTIONS = {"reclaim_instance_interval": 3600, "shelved_offload_time": -1}  # under which each is one operation


@dataclass(frozen=True)
class Case:
    """`after`: rows that bring an ACTIVE server to where this one begins. `fails_at`: the last call to a host whose
    failure has it go back. `outlives_hosts`: it is done also where a host dies and is back at once. `drawn`: the
    explorer's clients ask for it."""

    kind: str
    ask: Ask
    ends: str = "ACTIVE"
    after: tuple[str, ...] = ()
    fails_at: str = ""
    outlives_hosts: bool = True
    drawn: bool = True


def action(name: str, body: Any = None) -> Ask:
    return lambda cloud, server: cloud.act(server, name, body)


def _rebuild(cloud: Client, server: str) -> Asked:
    return cloud.act(server, "rebuild", {"imageRef": cloud.image, "name": next(cloud.names)})


def _resize(cloud: Client, server: str) -> Asked:
    [(flavor,)] = cloud.sql("SELECT flavor_id FROM instance WHERE uuid = ?", server)
    return cloud.act(server, "resize", {"flavorRef": next(other for other in cloud.flavors if other != flavor)})


def _attach(cloud: Client, server: str) -> Asked:
    return cloud.ask(server, "attach", "POST", "/os-interface", {"interfaceAttachment": {"net_id": cloud.network}})


def _detach(cloud: Client, server: str) -> Asked:
    ports = cloud.sql("SELECT id FROM port WHERE device_id = ? ORDER BY position", server) or [("none",)]
    return cloud.ask(server, "detach", "DELETE", f"/os-interface/{ports[-1][0]}")


def _attach_volume(cloud: Client, server: str) -> Asked:
    free = cloud.sql("SELECT id FROM volume WHERE status = 'available'") or [(NO_VOLUME,)]
    return cloud.attach_volume(server, free[0][0])


def _detach_volume(cloud: Client, server: str) -> Asked:
    its = cloud.sql("SELECT volume_id FROM volume_attachment WHERE server_id = ?", server) or [(NO_VOLUME,)]
    return cloud.detach_volume(server, its[0][0])


def _swap_volume(cloud: Client, server: str) -> Asked:
    its = cloud.sql("SELECT volume_id FROM volume_attachment WHERE server_id = ?", server) or [(NO_VOLUME,)]
    free = cloud.sql("SELECT id FROM volume WHERE status = 'available'") or [(NO_VOLUME,)]
    return cloud.swap_volume(server, its[0][0], free[0][0])


def service(function: Callable[..., Any], *args: Any, **options: Any) -> Ask:
    """Call a service directly, for an operation that only EC2 can request."""

    def ask(cloud: Any, server: str) -> Asked:
        [(user,)] = cloud.sql("SELECT user_id FROM instance WHERE uuid = ?", server)
        context = RequestContext(request_id=f"req-{uuid4()}", user_id=user, roles=frozenset({"admin", "member"}))
        function(Caller(context=context, services=cloud.services), server, *args, **options)
        return Asked(server, function.__name__, 202, context.request_id)

    return ask


def _evacuate(cloud: Client, server: str) -> Asked:
    cloud.fence(cloud.show(server)[HOST])
    return cloud.ask(server, "evacuate", "POST", "/action", {"evacuate": {}}, version="2.94")


NO_VOLUME = "00000000-0000-4000-8000-000000000000"
LIVE = {"host": None, "block_migration": "auto"}
CASES = {
    "boot": Case("boot", lambda cloud, server: cloud.create(), fails_at="prepare"),
    "delete": Case("delete", action("forceDelete"), "gone"),
    "delete-resized": Case("delete", action("forceDelete"), "gone", ("migrate",)),
    "stop": Case("stop", action("os-stop"), "SHUTOFF"),
    "start": Case("start", action("os-start"), after=("stop",)),
    "pause": Case("pause", action("pause"), "PAUSED"),
    "unpause": Case("unpause", action("unpause"), after=("pause",)),
    "reboot": Case("reboot", action("reboot", {"type": "SOFT"})),
    "hard-reboot": Case("reboot", action("reboot", {"type": "HARD"})),
    "suspend": Case("suspend", action("suspend"), "SUSPENDED"),
    "resume": Case("resume", action("resume"), after=("suspend",)),
    "rebuild": Case("rebuild", _rebuild, fails_at="prepare"),
    "rescue": Case("rescue", action("rescue"), "RESCUE", fails_at="redefine"),
    "unrescue": Case("unrescue", action("unrescue"), after=("rescue",), fails_at="hand_over"),
    "soft-delete": Case("soft_delete", lambda cloud, server: cloud.ask(server, "delete", "DELETE", ""), "SOFT_DELETED"),
    "restore": Case("restore", action("restore"), after=("soft-delete",)),
    "attach": Case("attach_interface", _attach, fails_at="attach_interface"),
    "detach": Case("detach_interface", _detach, fails_at="detach_interface"),
    "attach-volume": Case("attach_volume", _attach_volume, fails_at="change_volumes", drawn=False),
    "detach-volume": Case(
        "detach_volume", _detach_volume, after=("attach-volume",), fails_at="change_volumes", drawn=False
    ),
    "swap-volume": Case("swap_volume", _swap_volume, after=("attach-volume",), fails_at="mirror_volume", drawn=False),
    "eject": Case(
        "change_cdrom", lambda cloud, server: cloud.change_cdrom(server, image_id=None), fails_at="change_cdrom"
    ),
    "extend-root": Case(
        "extend_root_disk", service(server_actions.extend_root_disk, 5), fails_at="extend_root_disk", drawn=False
    ),
    "password": Case("change_password", action("changePassword", {"adminPass": "open sesame"})),
    "crash-dump": Case("trigger_crash_dump", action("trigger_crash_dump")),
    "snapshot": Case("snapshot", action("createImage", {"name": "copy"}), fails_at="offer_disk"),
    "snapshot-with-reboot": Case(
        "snapshot", service(server_actions.snapshot, "copy", reboot=True), fails_at="export_disk", drawn=False
    ),
    "backup": Case(
        "backup", action("createBackup", {"name": "copy", "backup_type": "daily", "rotation": 1}), fails_at="offer_disk"
    ),
    "shelve": Case("shelve", action("shelve"), "SHELVED", fails_at="offer_disk"),
    "offload": Case("shelve_offload", action("shelveOffload"), "SHELVED_OFFLOADED", ("shelve",)),
    "unshelve": Case("unshelve", action("unshelve"), after=("shelve", "offload"), fails_at="redefine"),
    "unshelve-in-place": Case("unshelve", action("unshelve"), after=("shelve",)),
    "resize": Case("resize", _resize, "VERIFY_RESIZE", fails_at="redefine"),
    "migrate": Case("migrate", action("migrate"), "VERIFY_RESIZE", fails_at="redefine"),
    "confirm": Case("confirm_resize", action("confirmResize"), after=("migrate",), fails_at="inspect"),
    "revert": Case("revert_resize", action("revertResize"), after=("migrate",), fails_at="redefine"),
    "live": Case("live_migrate", action("os-migrateLive", LIVE), fails_at="offer_incoming", outlives_hosts=False),
    "live-paused": Case(
        "live_migrate", action("os-migrateLive", LIVE), "PAUSED", ("pause",), "prepare_incoming", outlives_hosts=False
    ),
    "create-snapshot": Case("create_snapshot", Client.take_snapshot, fails_at="create_snapshot", drawn=False),
    "snapshot-with-volume": Case(
        "create_snapshot",
        partial(Client.take_snapshot, volumes=True),
        after=("attach-volume",),
        fails_at="create_snapshot",
        outlives_hosts=False,
        drawn=False,
    ),
    "restore-snapshot": Case(
        "restore_snapshot",
        Client.restore_snapshot,
        after=("attach-volume", "snapshot-with-volume"),
        fails_at="redefine",
        drawn=False,
    ),
    "delete-snapshot": Case("delete_snapshot", Client.delete_snapshot, after=("create-snapshot",), drawn=False),
    "migrate-snapshot": Case(
        "migrate", action("migrate"), "VERIFY_RESIZE", ("create-snapshot",), "receive_snapshot", drawn=False
    ),
    "attach-share": Case(
        "change_shares",
        lambda cloud, server: cloud.attach_share(server, "of-" + server[:8]),
        fails_at="redefine",
        drawn=False,
    ),
    "change-settings": Case(
        "change_settings", partial(Client.change_settings, env={"A": "b"}), fails_at="redefine", drawn=False
    ),
    "evacuate": Case("evacuate", _evacuate, fails_at="prepare", drawn=False),
}


def ready_for(cloud: Client, case: Case) -> str:
    """A new server on which that case can begin; "" for a boot."""
    if case.kind == "boot":
        return ""
    image = {"change_cdrom": "iso", "change_settings": "application_image"}.get(case.kind, "image")
    server = cloud.create(imageRef=getattr(cloud, image)).server
    if "attach-volume" in case.after or case.kind == "attach_volume":
        cloud.new_volume()
    if case.kind == "swap_volume":
        cloud.new_volume()
    if case.kind == "change_shares":
        cloud.wait_idle()
        cloud.new_share(server)
    for name in case.after:
        cloud.wait_idle()
        asked = CASES[name].ask(cloud, server)
        assert asked.status in (200, 202, 204), asked
    cloud.wait_idle()
    return server
