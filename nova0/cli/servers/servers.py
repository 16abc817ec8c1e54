"""Servers as the commands name them: by name or id, with their address, host and the host's state."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from nova0.cli import near, nouns
from nova0.cli.cloud.cloud import Cloud, NotFound
from nova0.cli.failure import Failure
from nova0.cli.servers import host_view
from nova0.objects.states import DISK_PAUSES

POLL_S = 0.25
FAKE_MARK = "] fake guest "  # in the first line on the console of one that a fake host pretends
_ID = re.compile(r"[0-9a-fA-F]{8}-?([0-9a-fA-F]{4}-?){3}[0-9a-fA-F]{12}")
READY_MARK = "nova0-tiny ready:"  # the tiny guest's console line; other guests are ready at their login prompt
_WAYS_OUT = {
    "VERIFY_RESIZE": ("resize --confirm", "resize --revert"),
    "RESCUE": ("unrescue",),
    "SHELVED": ("unshelve",),
    "SHELVED_OFFLOADED": ("unshelve",),
    "PAUSED": ("start",),
    "SUSPENDED": ("start",),
}


def find(cloud: Cloud, name: str) -> dict[str, Any]:
    """Return the server with this name, ID or PROJECT/NAME. Raise Failure unless exactly one matches."""
    if _ID.fullmatch(name):
        try:
            found: dict[str, Any] = cloud.get("compute", f"/servers/{name}")["server"]
            return found
        except NotFound:
            pass
    same = called(cloud, name)
    scope, plain = {}, name
    if not same and (qualified := nouns.split_project(cloud, name)):
        scope, plain = {"all_tenants": "true", "project_id": qualified[0]}, qualified[1]
        same = called(cloud, plain, **scope)
    if not same:
        prefix = name.removesuffix(plain)
        known = [prefix + server["name"] for server in cloud.pages("compute", "/servers", "servers", **scope)]
        instead = near.instead(name, known, "`nova0 ps --all`" if scope else "`nova0 ps`")
        raise NotFound(f"no server {name!r}: {instead}{'' if scope else _elsewhere(cloud, name)}")
    if len(same) > 1:
        raise Failure(f"{len(same)} servers are named {name!r}: use the ID ({', '.join(s['id'] for s in same)})")
    return same[0]


def _elsewhere(cloud: Cloud, name: str) -> str:
    """Return a hint if another project has this server, and the user has an administrator's credentials."""
    with suppress(Failure):
        if (admin := host_view.with_host_names(cloud)).is_admin:
            how = "" if admin is cloud else f"set OS_CLOUD={admin.name} and "
            if how and nouns.split_project(admin, name):
                return f". To use PROJECT/NAME, set OS_CLOUD={admin.name}"
            if others := called(admin, name, all_tenants="true"):
                project = nouns.project_names(admin).get(id := others[0]["tenant_id"], id)
                return f". For that of another project, {how}use PROJECT/NAME, such as {typed(f'{project}/{name}')}"
    return ""


def called(cloud: Cloud, name: str, **scope: str) -> list[dict[str, Any]]:
    """Return the servers with exactly this name."""
    alike = cloud.pages("compute", "/servers/detail", "servers", name=f"^{_plain(name)}$", **scope)
    return [server for server in alike if server["name"] == name]


def refuse_taken(cloud: Cloud, name: str) -> None:
    """Raise Failure if a server of the project has this name."""
    if called(cloud, name):
        raise Failure(f"a server named {name!r} already exists: choose another name")


def image_properties(cloud: Cloud, server_id: str) -> dict[str, str]:
    """Return the properties that a server has taken from its image, which may have been deleted since."""
    answer = cloud.ask("GET", "compute", f"/servers/{server_id}", headers={"OpenStack-API-Version": "compute latest"})
    if image := answer.json()["server"]["image"]:
        return dict(image.get("properties", {}))
    with suppress(NotFound):  # A root volume has the properties of the image from which it was filled.
        for one in cloud.get("compute", f"/servers/{server_id}/os-volume_attachments")["volumeAttachments"]:
            if one.get("device") == "/dev/vda":
                return dict(
                    cloud.get("block-storage", f"/volumes/{one['volumeId']}")["volume"].get("volume_image_metadata", {})
                )
    return {}


def image_of(cloud: Cloud, server: dict[str, Any]) -> dict[str, Any]:
    """Return the ID of a server's image, or of the image from which its root volume was filled. Raise Failure."""
    if id := (server["image"] or {}).get("id") or image_properties(cloud, server["id"]).get("image_id"):
        return {"id": id}
    raise Failure(f"the root volume of {server['name']} was not created from an image: specify one", code=2)


def _plain(name: str) -> str:
    return "".join(character if character.isalnum() or character in "-_" else "." for character in name)


def typed(name: str) -> str:
    """A name, whoever gave it, as it stands in a line that people copy into a shell."""
    return f"-- {shlex.quote(name)}" if name.startswith("-") else shlex.quote(name)


def typed_for(cloud: Cloud, server: dict[str, Any]) -> str:
    """Return the argument that selects this server in a suggested command: its ID if it is in another project."""
    return typed(server["name"]) if server.get("tenant_id", cloud.project_id) == cloud.project_id else str(server["id"])


def as_given(server: dict[str, Any], given: str) -> str:
    """Return the name for a result: PROJECT/NAME if the user has given that, and otherwise the server's own."""
    return given if given.endswith(f"/{server['name']}") else str(server["name"])


def addresses(server: dict[str, Any]) -> list[str]:
    """Fixed addresses, in the order the API gives them."""
    return [entry["addr"] for entries in (server.get("addresses") or {}).values() for entry in entries]


def has_no_guest(server: dict[str, Any]) -> bool:
    """Its host said so: its guests were removed there without the controller, for example."""
    rests = server["status"] in ("ACTIVE", "PAUSED", "SHUTOFF") and not server.get("OS-EXT-STS:task_state")
    return rests and server.get("OS-EXT-STS:power_state") == 0


def has_pending_start(server: dict[str, Any]) -> bool:
    """Return whether the server's host has failed to start it after a reboot, and is still trying."""
    is_off = server.get("OS-EXT-STS:power_state") in (4, 6)  # These states are SHUTDOWN and CRASHED.
    return is_off and server["status"] == "ACTIVE" and not server.get("OS-EXT-STS:task_state")


def reason(cloud: Cloud, server: dict[str, Any]) -> str:
    """Why it is in ERROR, or was paused or stopped though nobody asked for that, or that nothing runs for it; "" where
    there is nothing to say."""
    if server["status"] == "ERROR":
        return cloud.qualify_hints(str((server.get("fault") or {}).get("message") or ""))
    if has_no_guest(server):
        return "the guest is missing from its host: `nova0 store accept --dry-run` on the controller searches all hosts"
    is_at_rest = server["status"] in ("PAUSED", "SHUTOFF") and not server.get("OS-EXT-STS:task_state")
    if not (is_at_rest or has_pending_start(server)):
        return ""
    try:
        actions = cloud.get("compute", f"/servers/{server['id']}/os-instance-actions")["instanceActions"]
        if server["status"] == "PAUSED" and actions:  # A failed request does not change why the server is paused.
            if actions[0].get("message") == "Error" and _is_disk_pause(why := failed_action(cloud, server["id"])):
                return why
            actions = [one for one in actions if one.get("message") != "Error"]
    except Failure:  # it was deleted meanwhile
        return ""
    message = actions[0].get("message") if actions else None
    return "" if message in (None, "Error") else str(message)


def refuse_disk_pause(cloud: Cloud, server: dict[str, Any], subject: str = "the server") -> None:
    """Raise Failure with the reason if a disk has caused the server's pause, which `nova0 start` cannot end."""
    if server["status"] == "PAUSED" and _is_disk_pause(why := reason(cloud, server)):
        raise Failure(f"{subject} is PAUSED: {why}")


def _is_disk_pause(why: str) -> bool:
    return any(words in why for words in DISK_PAUSES)


def is_pretended(cloud: Cloud, server_id: str) -> bool:
    """Whether it is on a fake host: it has a state and a console line, nothing runs, nothing can be reached."""
    return FAKE_MARK in console(cloud, server_id, lines=3)


def failed_action(cloud: Cloud, server_id: str) -> str:
    """Why the last thing that was asked of it failed; "" where it did not."""
    path = f"/servers/{server_id}/os-instance-actions"
    actions = [one for one in cloud.get("compute", path)["instanceActions"] if one["action"] != "exec"]
    if not actions or actions[0].get("message") != "Error":
        return ""
    headers = {"OpenStack-API-Version": "compute 2.84"}  # the first that tells details
    action = cloud.ask("GET", "compute", f"{path}/{actions[0]['request_id']}", headers=headers).json()["instanceAction"]
    steps = action["events"]
    why = next((step.get("details") for step in steps if step.get("result") == "Error"), None)
    return str(why or f"its {actions[0]['action']} failed")


def console(cloud: Cloud, server_id: str, lines: int | None = None) -> str:
    """What the guest wrote to its serial console so far."""
    body = {"os-getConsoleOutput": {"length": lines + 1} if lines else {}}  # it counts what follows the last newline
    text = str(cloud.post("compute", f"/servers/{server_id}/action", body)["output"])
    if not lines:
        return text
    end = "\n" if text.endswith("\n") else ""
    return "\n".join(text.removesuffix("\n").split("\n")[-lines:]) + end


@contextmanager
def with_way_out(cloud: Cloud, server: dict[str, Any]) -> Iterator[None]:
    """Around the request for an action: where the server's state refuses it, the Failure says how to leave that."""
    try:
        yield
    except Failure as failure:
        if failure.message.endswith(" is locked"):
            raise Failure(f"{failure.message}. Run `nova0 unlock {typed_for(cloud, server)}` first") from failure
        if "paused" in failure.message:
            refuse_disk_pause(cloud, server)
        if "vm_state" not in failure.message or server["status"] not in _WAYS_OUT:
            raise
        ways = " or ".join(f"`nova0 {verb} {typed_for(cloud, server)}`" for verb in _WAYS_OUT[server["status"]])
        raise Failure(f"{failure.message}. Run {ways} first", failure.code) from failure
