"""Lists a server's restore points from every kind of plan, and restores one of a backup of the whole cloud."""

from __future__ import annotations

import argparse
import shlex
from typing import Any

from nova0.cli import asking
from nova0.cli.backups import plans
from nova0.cli.cloud import workflows
from nova0.cli.cloud.cloud import Cloud, NotFound
from nova0.cli.failure import Failure
from nova0.cli.output import Result, counted
from nova0.cli.servers import host_view


def of_server(cloud: Cloud, server_id: str) -> list[dict[str, Any]]:
    """Return the restore points, newest first."""
    try:
        return list(cloud.get("nova0", f"/servers/{server_id}/restore-points")["restore_points"])
    except NotFound:  # The controller runs an earlier release.
        own = cloud.get("nova0", f"/servers/{server_id}/plan-backups")["backups"]
        return [one | {"source": "project"} for one in own]


def for_deleted(cloud: Cloud, server: dict[str, Any]) -> dict[str, str] | None:
    """Return the newest point from which one command restores a server after its deletion, or None if none is known."""
    try:
        points = [one for one in of_server(cloud, server["id"]) if one["status"] == "available"]
        point = next((one for one in points if one["source"] == "cloud" or one["image_id"]), None)
        if point is None:
            return None
        if point["source"] == "cloud":  # Only an administrator sees the destination.
            detailed = of_server(host_view.with_host_names(cloud), server["id"])
            point = next((one for one in detailed if one["id"] == point["id"]), point)
            place = [point["destination"]] if point["destination"] else []
            command = shlex.join(
                ["sudo", "nova0", "restore", *place, "--server", server["id"], "--backup", point["name"]]
            )
            effect = "On the controller, this brings the server back"
        else:
            options = [f"--flavor={server['flavor']['id']}", f"--network={next(iter(server['addresses']), 'none')}"]
            options += ["--"] * server["name"].startswith("-")
            command = shlex.join(["nova0", "launch", *options, point["image_id"], server["name"]])
            subject = "This" if server["tenant_id"] == cloud.project_id else "In its project, this"
            effect = f"{subject} creates a new server from its saved root disk"
    except Failure:
        return None
    return {"name": point["name"], "created_at": point["created_at"], "command": command, "effect": effect}


def describe(points: list[dict[str, Any]] | None) -> str | None:
    if not (usable := [one for one in points or () if one["status"] == "available"]):
        return None
    return f"{counted(len(usable), 'restore point')}; the newest is {usable[0]['name']} of {usable[0]['created_at']}"


def restore(args: argparse.Namespace, server: dict[str, Any], point: dict[str, Any]) -> Result:
    """Return a server to a backup of the whole cloud, and wait for the result."""
    if args.no_volumes:
        raise Failure("--no-volumes does not apply to a backup of the whole cloud", code=2)
    if not (admin := workflows.connect(args)).is_admin:
        raise Failure(
            f"{point['name']} is a backup of the whole cloud, from which only an administrator can restore. "
            "`nova0 backup fetch SERVER PATH` gets single files"
        )
    question = f"Return {server['name']} and its volumes to backup {point['name']} of {point['created_at']}?"
    asking.confirm(f"{question} Newer data is lost.", args.yes)
    id = admin.post("nova0", f"/restore-points/{point['id']}/restore", {"restore": {"mode": "replace"}})["backup_job"][
        "id"
    ]
    job = plans.wait(lambda: admin.get("nova0", f"/backup-jobs/{id}")["backup_job"], plans.job_stage, args.json)
    if job["errors"]:
        raise Failure("; ".join(job["errors"]))
    result = {"id": server["id"], "name": server["name"], "backup": point["id"], "notes": job["notes"]}
    return Result(result, f"{server['name']} is back at backup {point['name']}", *job["notes"])
