"""The rows of the matrix. A row says how to request an operation and what it promises, but nothing about any state."""

import shlex
from dataclasses import dataclass, field, replace

from nova0.objects.capabilities import Operation as Feature

ROOT, VOLUME, SHARE, SNAPSHOT = "root", "volume", "share", "snapshot"
MIRRORS = "mirrors"  # This feature is not declared. It follows from the driver's kind of volume.
SERVER = "/v2.1/servers/{id}"
_OFF = ("SHUTOFF", "SUSPENDED", "SHELVED", "SHELVED_OFFLOADED", "SOFT_DELETED", "DELETED")


@dataclass(frozen=True, kw_only=True, eq=False)
class Step:
    """A `nova0` command or an HTTP request, with its effect. `Cloud.names` fills the placeholders."""

    words: tuple[str, ...] = ()
    request: tuple[str, str, object] | None = None
    as_admin: bool = False  # It applies to a request. A command chooses its user by itself.
    needs: str | None = None  # A driver that does not declare this feature must refuse the step.
    status: str = ""  # The server has this status afterwards.
    changes: str = ""  # This key of `Cloud.facts` has another value afterwards.
    erases: tuple[str, ...] = ()
    returns: tuple[str, ...] = ()  # These places return to their data from before the last OVERWRITE.
    copies: tuple[str, ...] = ()  # The server `twin` gets the data of these places.
    removes: str = ""  # The server loses this part of its equipment.
    last_event: str = ""  # The action of a request ends with this event, and has no task state.
    needs_boot: bool = False  # The step waits until a running virtual machine has booted. README.md gives the reasons.
    may_fail_to_start: bool = False  # The step may have its effect, and report that the server has not started.
    may_keep: str = ""  # This key of `Cloud.facts` may differ after a refusal. README.md gives the reasons.

    @property
    def stops_guest(self) -> bool:
        """Return whether the purpose of the step is that the guest does not run afterwards."""
        return self.status in _OFF or self.words[:1] == ("stop",)

    def __str__(self):
        return f"nova0 {shlex.join(self.words)}" if self.words else " ".join(map(str, self.request or ()))


def run(line, **effect):
    return Step(words=tuple(line.split()), **effect)


def request(method, path, body=None, **effect):
    return Step(request=(method, path, body), **effect)


def action(name, body=None, **effect):
    return request("POST", f"{SERVER}/action", {name: body}, **effect)


@dataclass(frozen=True)
class Row:
    """`before` runs on a healthy server, then the state begins, then `step` runs, and `after` follows the state's end.

    `first` gives the server the status that `step` needs. It runs before a state that is a circumstance, such as a full
    host, and after one that is itself a status or needs a running guest.
    """

    step: Step
    kinds: str = ""  # These are the conductor's kinds of operation that the row runs.
    before: tuple[Step, ...] = ()
    first: tuple[Step, ...] = ()
    after: tuple[Step, ...] = ()
    needs_equipment: bool = field(default=False, kw_only=True)

    @property
    def steps(self):
        return (*self.before, *self.first, self.step, *self.after)


# The runner does these steps by itself.
OVERWRITE = Step(changes="the guest's data")
LOSE_HOST = Step(changes="the server's host, which is cut off and fenced")
WAIT = Step(changes="the time, until the state has been reported")

_BOTH = (ROOT, VOLUME)
_STOP = run("stop web", status="SHUTOFF")
_PAUSE = action("pause", needs=Feature.PAUSE, status="PAUSED")
_SUSPEND = action("suspend", needs=Feature.SUSPEND, status="SUSPENDED")
_RESCUE = run("rescue web --image {image}", needs=Feature.RESCUE, status="RESCUE")
_SHELVE = run("shelve web", status="SHELVED")
_OFFLOAD = action("shelveOffload", as_admin=True, status="SHELVED_OFFLOADED")
RESIZE = run("resize web {other_flavor}", status="VERIFY_RESIZE", changes="flavor")
_REMOVE = run("rm web", status="SOFT_DELETED")
_SNAPSHOT = run("snapshot create web new --volumes", changes="snapshots")
_RETURN = run("snapshot restore web new --yes", returns=_BOTH)
_BACK_UP = run("backup --all {directory}/repository --no-images")
_RESTORE = run("restore {directory}/repository --server web --replace --yes", returns=_BOTH)
_PLAN, _RUN_PLAN = run("backup-plan add web"), run("backup-plan run", changes="images", may_keep="images")
_RESTORE_PLAN = run("backup-plan restore web --yes", returns=_BOTH)
_LAUNCH_TWIN = run("launch saved twin --flavor small --no-wait", copies=(ROOT,))
_NEW_VOLUME = run("volume create spare 1")
_DETACH = run("volume detach data web", changes="volumes", removes=VOLUME)
_SNAPSHOT_VOLUME = run("volume snapshot data new", changes="volume snapshots")
_REVERT_VOLUME = run("volume revert data --yes", returns=(VOLUME,))
_BACK_UP_VOLUME = run("volume backup data saved", changes="volume backups")
_RESTORE_VOLUME = run("volume restore saved --over data --yes", returns=(VOLUME,))
_ADD_PORT = request(
    "POST",
    f"{SERVER}/os-interface",
    {"interfaceAttachment": {"net_id": "{network}"}},
    changes="ports",
    last_event="finish",
)
_REMOVE_PORT = request("DELETE", f"{SERVER}/os-interface/{{new_port}}", changes="ports", last_event="finish")
_ADD_GROUP = action("addSecurityGroup", {"name": "spare"}, changes="groups")
_REMOVE_GROUP = action("removeSecurityGroup", {"name": "spare"}, changes="groups")
_LOCK, _UNLOCK = action("lock"), action("unlock")
_SWAP = {"volumeAttachment": {"volumeId": "{spare}"}}

ROWS = {
    "wait": Row(WAIT),
    "show": Row(run("show web")),
    "log": Row(run("log web")),
    "exec": Row(run("exec web -- true")),
    "cp": Row(run("cp web:/etc/passwd {directory}/passwd")),
    "start": Row(run("start web", status="ACTIVE")),
    "os-start": Row(action("os-start", status="ACTIVE"), "start", first=(_STOP,)),
    "stop": Row(_STOP, "stop"),
    "restart": Row(run("restart web", status="ACTIVE"), "reboot"),
    "hard-restart": Row(run("restart --hard web", status="ACTIVE"), "reboot"),
    "pause": Row(_PAUSE, "pause"),
    "unpause": Row(action("unpause", status="ACTIVE"), "unpause", first=(_PAUSE,)),
    "suspend": Row(_SUSPEND, "suspend"),
    "resume": Row(action("resume", status="ACTIVE"), "resume", first=(_SUSPEND,)),
    "rescue": Row(_RESCUE, "rescue"),
    "unrescue": Row(run("unrescue web", status="ACTIVE"), "unrescue", first=(_RESCUE,)),
    "shelve": Row(_SHELVE, "shelve"),
    "offload": Row(_OFFLOAD, "shelve_offload", first=(_SHELVE,)),
    "unshelve": Row(run("unshelve web", status="ACTIVE"), "unshelve", first=(_SHELVE, _OFFLOAD)),
    "lock": Row(_LOCK, after=(_UNLOCK,)),
    "reset-state": Row(action("os-resetState", {"state": "error"}, as_admin=True, status="ERROR")),
    "password": Row(
        action("changePassword", {"adminPass": "open sesame"}, needs=Feature.SET_PASSWORD, needs_boot=True),
        "change_password",
    ),
    "crash-dump": Row(action("trigger_crash_dump", needs=Feature.CRASH_DUMP), "trigger_crash_dump"),
    "rename": Row(run("rename web other", changes="name"), after=(run("rename other web"),)),
    "expire": Row(run("expire web 30d", changes="metadata"), after=(run("expire web never"),)),
    "start-order": Row(run("start-order web 3", changes="metadata")),
    "expose": Row(run("expose web 80"), after=(run("expose web --rm"),)),
    "add-group": Row(_ADD_GROUP, after=(_REMOVE_GROUP,)),
    "add-port": Row(_ADD_PORT, "attach_interface", after=(_REMOVE_PORT,)),
    "remove-port": Row(_REMOVE_PORT, "detach_interface", before=(_ADD_PORT,)),
    "set": Row(run("set web --env NOTE={unique}", needs=Feature.OCI_IMAGES), "change_settings"),
    "attach-share": Row(
        run("share attach spare web", changes="shares"),
        "change_shares",
        after=(run("share detach spare web"),),
    ),
    "snapshot": Row(_SNAPSHOT, "create_snapshot", after=(OVERWRITE, _RETURN)),
    "restore-snapshot": Row(_RETURN, "restore_snapshot", before=(_SNAPSHOT, OVERWRITE)),
    "delete-snapshot": Row(run("snapshot rm web new", changes="snapshots"), "delete_snapshot", before=(_SNAPSHOT,)),
    "image": Row(run("snapshot web saved", changes="images"), "snapshot boot", after=(_LAUNCH_TWIN,)),
    "create-backup": Row(
        action("createBackup", {"name": "saved", "backup_type": "daily", "rotation": 1}, changes="images"),
        "backup",
        after=(_LAUNCH_TWIN,),
    ),
    "export": Row(run("export web {directory}/export")),
    "copy": Row(run("copy web twin", changes="servers", copies=_BOTH), "copy-server"),
    "backup": Row(_BACK_UP, after=(OVERWRITE, _RESTORE)),
    "restore": Row(_RESTORE, "restore_backup volume.overwrite", before=(_BACK_UP, OVERWRITE)),
    "restore-as": Row(
        run("restore {directory}/repository --server web --as twin --yes", changes="servers", copies=_BOTH),
        "restore-copy recover",
        before=(_BACK_UP,),
    ),
    "plan": Row(_RUN_PLAN, before=(_PLAN,), after=(OVERWRITE, _RESTORE_PLAN)),
    "restore-plan": Row(_RESTORE_PLAN, "restore_plan_backup", before=(_PLAN, _RUN_PLAN, OVERWRITE)),
    "attach-volume": Row(
        run("volume attach spare web", changes="volumes"),
        "attach_volume volume.create volume.delete",
        before=(_NEW_VOLUME,),
        after=(run("volume detach spare web"),),
    ),
    "rm": Row(_REMOVE, "soft_delete"),
    "undelete": Row(action("restore", changes="status", may_fail_to_start=True), "restore", first=(_REMOVE,)),
    "revert-resize": Row(run("resize --revert web", changes="flavor"), "revert_resize", first=(RESIZE,)),
    "confirm-resize": Row(run("resize --confirm web", changes="status"), "confirm_resize", first=(RESIZE,)),
    "resize": Row(RESIZE, "resize"),
    "rebuild": Row(run("rebuild web --yes", erases=(ROOT,)), "rebuild"),
    "update": Row(
        run("update web repaired --watch 1", needs=Feature.OCI_IMAGES, changes="image", erases=(ROOT,)),
        "update-application",
    ),
    "migrate": Row(run("migrate web", needs=Feature.LIVE_MIGRATION, changes="host", needs_boot=True), "live_migrate"),
    "cold-migrate": Row(run("migrate web --cold --with-volumes", changes="host"), "migrate migrate-server"),
    "drain": Row(run("drain {host}", changes="host", needs_boot=True), "drain"),
    "evacuate": Row(
        run("evacuate-host {host} --yes", changes="host", erases=(ROOT,), removes=SNAPSHOT),
        "evacuate",
        first=(LOSE_HOST,),
    ),
    "force-delete": Row(action("forceDelete", status="DELETED", erases=(ROOT,)), "delete"),
}
ROWS |= {
    name: replace(row, needs_equipment=True)
    for name, row in {
        "snapshot-volume": Row(_SNAPSHOT_VOLUME, "snapshot.create snapshot.delete", after=(OVERWRITE, _REVERT_VOLUME)),
        "revert-volume": Row(_REVERT_VOLUME, "volume.revert", before=(_SNAPSHOT_VOLUME, OVERWRITE)),
        "backup-volume": Row(_BACK_UP_VOLUME, "backup.create", after=(OVERWRITE, _RESTORE_VOLUME)),
        "restore-volume": Row(_RESTORE_VOLUME, "backup.restore", before=(_BACK_UP_VOLUME, OVERWRITE)),
        "detach-volume": Row(_DETACH, "detach_volume"),
        "extend-volume": Row(run("volume extend data 2", changes="volumes"), "volume.resize extend_volume"),
        "migrate-volume": Row(run("volume migrate data lab1", changes="volumes"), "volume.migrate"),
        "swap-volume": Row(
            request(
                "PUT",
                f"{SERVER}/os-volume_attachments/{{data}}",
                _SWAP,
                as_admin=True,
                changes="volumes",
                needs=MIRRORS,
                last_event="finish",
            ),
            "swap_volume",
            before=(_NEW_VOLUME,),
        ),
        "detach-share": Row(run("share detach files web", changes="shares", removes=SHARE), "change_shares"),
    }.items()
}
