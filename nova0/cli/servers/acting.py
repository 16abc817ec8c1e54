"""One thing done with several servers: what is there is done, what is not is said, and each has its outcome.

Each function takes a client of the API and names or ids, and yields an Outcome as each comes to its end.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, dataclass
from typing import Any

from nova0.cli import terminal
from nova0.cli.cloud.cloud import Cloud, NotFound
from nova0.cli.failure import Failure, NoCloud
from nova0.cli.output import Passing, Result
from nova0.cli.servers import application_settings, exits, mount_warnings, servers

WITHIN_S = 300.0  # a guest that is asked to shut down has 60 s of these
# Scripts compare the field `said` of --json output, so its wording is fixed. People see the text on the right instead.
_DISPLAY = {
    "runs already": "is already running",
    "runs again": "has restarted",
    "runs": "is running",
    "starts": "is starting",
    "is stopped already": "is already stopped",
    "stops": "is stopping",
    "restarts": "is restarting",
    "is gone": "is deleted",
    "has booted again on": "was restarted on",
    "has ended here, and": "finished migrating to this host, and now",
    "has ended": "was a temporary migration target and no longer exists",
    "reported to its cloud when that answers": "the controller is notified as soon as it is reachable",
}
Server = dict[str, Any]


@dataclass(frozen=True)
class Outcome:
    """`error`: why it was not done; else `said`, what came of it."""

    name: str
    id: str | None = None
    said: str = ""
    error: str = ""

    @property
    def text(self) -> str:
        """Return `said` as it is displayed after the name."""
        return re.sub(f"(?:^|(?<=; ))(?:{'|'.join(_DISPLAY)})", lambda found: _DISPLAY[found[0]], self.said)


def start(cloud: Cloud, names: Sequence[str], wait: bool = True) -> Iterator[Outcome]:
    """Have them run: those that are stopped, paused or suspended."""

    def begin(server: Server) -> str:
        if servers.has_pending_start(server):
            raise Failure(
                servers.reason(cloud, server) or "the server's host is retrying its start: see `nova0 doctor`"
            )
        if _rests(server, "ACTIVE"):
            return "runs already"
        _not_in_error(cloud, server)
        _ask(cloud, server, {"PAUSED": "unpause", "SUSPENDED": "resume"}.get(server["status"], "os-start"))
        return ""

    return _each(cloud, names, begin, _until(cloud, "ACTIVE", "runs") if wait else _is("starts"))


def stop(cloud: Cloud, names: Sequence[str], wait: bool = True) -> Iterator[Outcome]:
    """Have them shut down; after a minute their power is cut. This dismisses the failure of a stopped server."""
    dismissed = set()

    def begin(server: Server) -> str:
        if _rests(server, "SHUTOFF"):
            if exits.dismiss_failure(cloud, server["id"]) and wait:
                dismissed.add(server["id"])
                return ""
            return "is stopped already"
        if server["status"] == "PAUSED":  # it cannot hear
            servers.refuse_disk_pause(cloud, server)
            again = f"nova0 start {servers.typed_for(cloud, server)}"
            raise Failure(f"the server is paused: run `{again}` first, or `nova0 restart --hard SERVER`")
        _ask(cloud, server, "os-stop")
        return ""

    def ended(server: Server) -> str:
        said = _until(cloud, "SHUTOFF", "is stopped already" if server["id"] in dismissed else "is stopped")(server)
        if said == "is stopped":
            exits.warn_of_kill(cloud, server)
        return said

    return _each(cloud, names, begin, ended if wait else _is("stops"))


def restart(cloud: Cloud, names: Sequence[str], hard: bool = False, wait: bool = True) -> Iterator[Outcome]:
    """Have them boot again, `hard` by a power cycle; those that are stopped are started."""

    def begin(server: Server) -> str:
        if not hard:
            _not_in_error(cloud, server)
        if _rests(server, "SHUTOFF") and not hard:
            _ask(cloud, server, "os-start")
        else:
            _ask(cloud, server, "reboot", {"type": "HARD" if hard else "SOFT"})
        return ""

    return _each(cloud, names, begin, _until(cloud, "ACTIVE", "runs again") if wait else _is("restarts"))


def delete(
    cloud: Cloud, names: Sequence[str], wait: bool = True, before: Callable[[Server], None] = lambda server: None
) -> Iterator[Outcome]:
    """Delete the servers with their disks. `before` receives each server while it still exists."""

    def begin(server: Server) -> str:
        before(server)
        try:
            with servers.with_way_out(cloud, server):
                cloud.delete("compute", f"/servers/{server['id']}")
        except NotFound:  # somebody else was quicker
            return "is gone"
        return ""

    def ended(server: Server) -> str:
        try:
            now = cloud.get("compute", f"/servers/{server['id']}")["server"]
        except NotFound:
            return "is gone"
        if _rests(now, "SOFT_DELETED"):
            return f"is deleted; for a while `{cloud.openstack} server restore {server['id']}` brings it back"
        if now["status"] == "ERROR" and now.get("OS-EXT-STS:task_state") is None:
            raise Failure(f"the server could not be deleted: {servers.reason(cloud, now) or 'no reason was reported'}")
        return ""

    return _each(cloud, names, begin, ended if wait else _is("is being deleted"))


def _each(
    cloud: Cloud, names: Sequence[str], begin: Callable[[Server], str], ended: Callable[[Server], str]
) -> Iterator[Outcome]:
    """`begin` asks for it, or says that it is so already; `ended` says what came of it, "" for not yet."""
    under_way: dict[str, Server] = {}
    labels: dict[str, str] = {}
    for name in dict.fromkeys(names):
        server: Server = {}
        try:
            server = servers.find(cloud, name)
            if server["id"] in under_way:  # by its id and by its name
                continue
            name = labels[server["id"]] = servers.as_given(server, name)
            said = begin(server)
        except NoCloud:  # nothing can be said of the others either
            raise
        except Failure as failure:
            yield Outcome(name, server.get("id"), error=failure.message)
            continue
        if said:
            yield Outcome(name, server["id"], said)
        else:
            under_way[server["id"]] = server
    deadline = time.monotonic() + WITHIN_S
    while under_way:
        for server in list(under_way.values()):
            try:
                said, error = ended(server), ""
                if not said and (late_s := time.monotonic() - deadline) > 0 and late_s > _stop_timeout_s(cloud, server):
                    raise Failure(f"still in progress after {WITHIN_S:.0f} s: see `nova0 ps`")
            except Failure as failure:
                said, error = "", failure.message
            if said or error:
                del under_way[server["id"]]
                yield Outcome(labels[server["id"]], server["id"], said, error)
        if under_way:
            time.sleep(servers.POLL_S)  # polling: as any client of the compute API


def _stop_timeout_s(cloud: Cloud, server: Server) -> int:
    """Return the time for which the program of an OCI container may take to stop, if it has that setting."""
    return (application_settings.of_server(cloud, server["id"]) or {}).get("stop_timeout_s") or 0


def _ask(cloud: Cloud, server: Server, action: str, how: Any = None) -> None:
    with servers.with_way_out(cloud, server):
        cloud.post("compute", f"/servers/{server['id']}/action", {action: how})


def _rests(server: Server, status: str) -> bool:
    return server["status"] == status and server.get("OS-EXT-STS:task_state") is None


def _not_in_error(cloud: Cloud, server: Server) -> None:
    if server["status"] == "ERROR":
        restart = f"nova0 restart --hard {servers.typed_for(cloud, server)}"
        raise Failure(f"the server is in ERROR: `nova0 ps` shows the cause, and `{restart}` may fix it")


def _is(said: str) -> Callable[[Server], str]:
    return lambda server: said


def _until(cloud: Cloud, status: str, said: str) -> Callable[[Server], str]:
    """Until it rests there. Raises Failure where it came to rest elsewhere, or the way there failed."""

    def ended(server: Server) -> str:
        try:
            now = cloud.get("compute", f"/servers/{server['id']}")["server"]
        except NotFound:
            raise Failure("the server was deleted by another request") from None
        if now.get("OS-EXT-STS:task_state") is not None:
            return ""
        why = servers.failed_action(cloud, server["id"])
        if now["status"] == status and not why:
            if status == "ACTIVE":
                mount_warnings.warn(cloud, server["id"], server["name"])
            return said
        if not (why and now["status"] == "PAUSED"):
            why = servers.reason(cloud, now) or why
        raise Failure(f"the server is {now['status']}: {why or 'another request changed its state'}")

    return ended


def tell(outcomes: Iterator[Outcome], doing: str, as_json: bool) -> Result:
    """Print each outcome when it arrives, unless `as_json` is set. Raise Failure when interrupted."""
    passing, ended = Passing(quiet=as_json), []
    passing.draw(doing)
    try:
        for outcome in outcomes:
            ended.append(outcome)
            passing.clear()
            if outcome.error and not as_json:
                terminal.complain(_named(outcome))
            elif not as_json:
                print(f"{outcome.name} {outcome.text}", flush=True)
            passing.draw(doing)
    except KeyboardInterrupt:
        passing.clear()
        raise Failure("interrupted: the operation continues in the background; see `nova0 ps`", code=130) from None
    finally:
        passing.clear()
    return Result([asdict(outcome) for outcome in ended], code=1 if any(outcome.error for outcome in ended) else 0)


def _named(outcome: Outcome) -> str:
    """One that was not found is named in the message."""
    return outcome.error if outcome.id is None else f"{outcome.name}: {outcome.error}"
