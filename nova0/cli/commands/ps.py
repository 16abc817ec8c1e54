"""List servers with their status, host, address and age.

If a host is unreachable, HOST STATE shows it and its servers keep their last known status. Servers on an evicted host
(`nova0 evict`) show UNKNOWN. HOST and HOST STATE are shown to administrators (OS_CLOUD=nova0-admin) and on the
controller's machine.

With --all, PROJECT shows each server's project. An administrator can name such a server as PROJECT/NAME.

In a cloud with cells, CELL shows the cell of each server. The servers of an unreachable cell show UNKNOWN.

REPLICATED appears if a server has its disks in the replicated storage, and is evacuated when its host fails.

RESTARTS and LAST EXIT appear if the program of a container has exited since the server was started. They show how
often its restart policy has started it again, and the exit status. HEALTH shows the result of its health check.

Notes below the table explain why a server is in ERROR or was unexpectedly paused or stopped, for example by a full disk
or a kernel panic. They also list servers whose guest is missing, and host health issues with suggested fixes.

If the controller is unreachable or no client is configured, a cluster member prints a notice and lists its local guests
instead.

Example:
    $ nova0 ps
    NAME   STATUS  HOST  HOST STATE  ADDRESS    AGE
    first  ACTIVE  lab1  up          10.80.0.7  3 min
"""

import argparse
from typing import Any

from nova0.cli.output import Result, age, say, show_table

JSON = True
MOST_ASKED = 50  # servers whose reason is asked for, each by a request


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--all", action="store_true", help="list the servers of all projects (admin only)")
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--local", action="store_true", help="list this machine's guests without contacting the API")
    source.add_argument("--updates", action="store_true", help="check the registry of each OCI container for an update")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.failure import NoCloud

    why = None
    if not args.local:
        try:
            return _servers(args)
        except NoCloud as error:
            why = error
    from nova0.cli.cluster import own_guests

    return own_guests.listed(args, why)


def _servers(args: argparse.Namespace) -> Result:
    from nova0.cli import nouns, terminal
    from nova0.cli.cloud import cells
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.machine import settings
    from nova0.cli.servers import exits, host_view, platforms, servers
    from nova0.controller.auth import expiry as times
    from nova0.objects.instance import is_replicated, opts_in

    state_path = settings.folder(args)
    cloud = Cloud.named(state_path=state_path)
    found = host_view.listed(cloud, state_path, everyone=args.all)
    hosts = host_view.of_servers(cloud, state_path, found)
    troubles = host_view.troubles(cloud, state_path) if found else {}
    hosts = host_view.with_incompatible(hosts, troubles)
    zones = {server["id"]: server.get("OS-EXT-AZ:availability_zone") for server in found}
    sites = cells.sites(cloud) if any(zones[id] and not one.host for id, one in hosts.items()) else {}
    exited = exits.listed(host_view.with_host_names(cloud) if args.all else cloud) if found else {}
    projects = {cloud.project_id: cloud.project_name}
    if any(server["tenant_id"] not in projects for server in found):
        projects = nouns.project_names(host_view.with_host_names(cloud))
    updates = {}
    if args.updates:
        from nova0.cli.servers import applications

        updates = applications.update_states(cloud, found)
    rows = [
        {
            "name": server["name"],
            "id": server["id"],
            "project": projects.get(server["tenant_id"], server["tenant_id"]),
            "project_id": server["tenant_id"],
            "status": server["status"],
            "task": server.get("OS-EXT-STS:task_state"),
            "host": hosts[server["id"]].host,
            "host_state": hosts[server["id"]].state,
            "host_troubles": troubles.get(hosts[server["id"]].host, []),
            "cell": sites.get(zones[server["id"]] or "", {}).get("name"),
            "cell_state": sites.get(zones[server["id"]] or "", {}).get("state"),
            "addresses": servers.addresses(server),
            "age_s": host_view.age_s(server["created"]),
            "expires_at": times.of(server.get("metadata") or {}),
            "replicated": is_replicated(metadata := server.get("metadata") or {}) and opts_in(metadata, True),
            "fault": (server.get("fault") or {}).get("message"),
            "reason": None,
            **exits.fields(exited.get(server["id"], {})),
            "update": updates[server["id"]][0] if server["id"] in updates else None,
            "update_error": (updates[server["id"]][1] or None) if server["id"] in updates else None,
        }
        for server in found
    ]
    odd = [
        number
        for number, server in enumerate(found)
        if server["status"] in ("ERROR", "PAUSED", "SHUTOFF")
        or servers.has_no_guest(server)
        or servers.has_pending_start(server)
    ]
    viewer = host_view.with_host_names(cloud) if odd else cloud
    for number in odd[:MOST_ASKED]:
        rows[number]["reason"] = servers.reason(viewer, found[number]) or None
    for row in rows:
        issues = troubles.get(row["id"], [])
        if row["reason"]:  # The action of a stop does not have the exit status.
            issues = [row["reason"], *(issues if row["failure"] and row["last_exit_status"] else ())]
        row["reason"] = "; ".join(issues) or None

    def print_notes() -> None:
        for line in platforms.emulation_notes(cloud, state_path) if found else ():
            terminal.complain(terminal.cell(line))

    return Result(
        rows,
        lambda: _print_servers(rows, has_cells=bool(sites), has_updates=args.updates, has_projects=args.all),
        print_notes,
    )


def _print_servers(rows: list[dict[str, Any]], *, has_cells: bool, has_updates: bool, has_projects: bool) -> None:
    titles = ["NAME", "STATUS", *(["CELL"] if has_cells else []), "HOST", "HOST STATE", "ADDRESS", "AGE"]
    has_exits = any(row["restarts"] or row["last_exit_status"] for row in rows)
    has_health = any(row["health"] for row in rows)
    has_replicated = any(row["replicated"] for row in rows)
    titles += ["REPLICATED"] * has_replicated
    titles += ["HEALTH"] * has_health + ["RESTARTS", "LAST EXIT"] * has_exits + ["UPDATE"] * has_updates
    show_table(
        titles + ["PROJECT"] * has_projects,
        [
            [
                row["name"],
                row["status"] + (f" ({row['task']})" if row["task"] else ""),
                *([f"{row['cell']} ({row['cell_state']})" if row["cell"] else "-"] if has_cells else []),
                row["host"] or "-",
                row["host_state"] or "-",
                " ".join(row["addresses"]) or "-",
                age(row["age_s"]),
                *["yes" if row["replicated"] else "no"] * has_replicated,
                *[row["health"] if row["health"] and row["status"] == "ACTIVE" else "-"] * has_health,
                *["-" if row[key] is None else str(row[key]) for key in ("restarts", "last_exit_status") if has_exits],
                *[row["update"] or "-"] * has_updates,
                *[row["project"]] * has_projects,
            ]
            for row in rows
        ],
        empty="no servers: create one with `nova0 launch`",
        least=["AGE", "HOST STATE", "HOST", "ADDRESS"],
    )
    for row in rows:
        name = f"{row['project']}/{row['name']}" if has_projects else row["name"]
        if row["reason"]:
            say(f"{name}: {row['reason']}")
        if row["update_error"]:
            say(f"{name}: {row['update_error']}")
        if row["expires_at"]:
            across = "`OS_CLOUD=nova0-admin nova0 expire PROJECT/NAME WHEN`"
            command = across if has_projects else "`nova0 expire SERVER WHEN`"
            say(f"{name}: expires at {row['expires_at']}; {command} changes that")
    for name in sorted({row["cell"] for row in rows if row["cell_state"] == "down"}):
        say(f"cell {name} is unreachable, so the state of its servers is unknown: see `nova0 cell list`")
    for host, lines in {row["host"]: row["host_troubles"] for row in rows}.items():
        for line in lines:
            say(f"host {host}: {line}")
