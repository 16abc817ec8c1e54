"""Check whether this version can upgrade the running cloud.

Run this command on the controller after installing the new version and before `nova0 down && nova0 up`
(docs/how-to/upgrade.md). It checks the database schema, operations in progress, the policy file,
hosts and nodes, and changes nothing. The exit code is 1 if a problem blocks the upgrade.

Example:
    $ nova0 status
    CHECK    STATE    DETAIL
    schema   warning  1 migration is pending and cannot be undone: 0019_live_migration
        run `nova0 backup` first
    work     ok       no operations in progress
    policy   ok       there is no policy_file
    hosts    ok       all have service version 1
    nodes    ok       all 4 are up, with 0.2.0
"""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

from nova0.cli.output import Result, show_table

if TYPE_CHECKING:
    from nova0.controller.db.sql.connection import Connection
    from nova0.drivers.findings import Finding

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> Result:
    from dataclasses import asdict
    from pathlib import Path

    from nova0.cli.machine import settings
    from nova0.controller.db import access
    from nova0.drivers.findings import BLOCKS

    with access.snapshot(Path(settings.load(args).state_path)) as store:
        findings = [_schema(store)]
        findings += [_work(store), _policy(), _hosts(store)] if findings[0].level != BLOCKS else []
    findings.append(_nodes(args))

    def print_text() -> None:
        rows = [[finding.subject, finding.level, finding.found, finding.remedy] for finding in findings]
        show_table(["CHECK", "STATE", "DETAIL", "REMEDY"], rows, below="REMEDY")

    return Result(
        [asdict(finding) for finding in findings],
        print_text,
        code=1 if any(finding.level == BLOCKS for finding in findings) else 0,
    )


def _schema(store: Connection) -> Finding:
    from nova0.controller.db.migrations import runner
    from nova0.drivers.findings import OK, WARNING, Finding, refusal

    try:
        steps = [path.stem for _, path in runner.pending(store)]
    except runner.StoreTooNew as error:
        return refusal("schema", str(error))
    if not steps:
        return Finding("schema", OK, "up to date")
    count = "1 migration is" if len(steps) == 1 else f"{len(steps)} migrations are"
    return Finding(
        "schema", WARNING, f"{count} pending and cannot be undone: {', '.join(steps)}", "run `nova0 backup PATH` first"
    )


def _work(store: Connection) -> Finding:
    from nova0.controller.conductor import kinds
    from nova0.controller.db.operation_tables import UNFINISHED
    from nova0.drivers.findings import BLOCKS, OK, WARNING, Finding

    counts = dict(store.rows(f"SELECT kind, count(*) FROM operation WHERE state IN {UNFINISHED} GROUP BY kind"))  # noqa: S608
    if unknown := sorted(counts.keys() - kinds.known().keys()):
        return Finding(
            "work",
            BLOCKS,
            f"this version cannot resume these operations: {', '.join(unknown)}",
            "wait for them to finish",
        )
    if moving := counts.get("live_migrate"):
        remedy = "wait for them to finish: restarting a host aborts its migrations"
        return Finding("work", WARNING, f"live migrations in progress: {moving}", remedy)
    return Finding(
        "work",
        OK,
        f"{sum(counts.values())} in progress, which will resume after the upgrade"
        if counts
        else "no operations in progress",
    )


def _policy() -> Finding:
    from pathlib import Path

    from nova0.config import CONF
    from nova0.controller.api import application
    from nova0.controller.auth.policy import Policy
    from nova0.drivers.findings import BLOCKS, OK, Finding

    if not CONF.policy_file:
        return Finding("policy", OK, "there is no policy_file")
    try:
        Policy(Path(CONF.policy_file), application.calls())
    except ValueError as error:
        return Finding("policy", BLOCKS, str(error), "fix the policy file, or the controller will not start")
    return Finding("policy", OK, f"{CONF.policy_file} is valid")


def _hosts(store: Connection) -> Finding:
    """By their reports, for the store's schema may be an older one."""
    import json

    from nova0.drivers.findings import OK, WARNING, Finding
    from nova0.objects.host import SERVICE_VERSION

    def version(report: str) -> int:
        try:
            return int(json.loads(report)["service_version"])
        except (ValueError, TypeError, KeyError):
            return 0

    reports = store.rows("SELECT host, state FROM host WHERE NOT forced_down ORDER BY host")
    if old := [host for host, report in reports if version(report) < SERVICE_VERSION]:
        found = f"below service version {SERVICE_VERSION}: {', '.join(old)}"
        return Finding(
            "hosts",
            WARNING,
            found,
            "upgrade them after the controller; features that need this version are unavailable until then",
        )
    return Finding("hosts", OK, f"all have service version {SERVICE_VERSION}")


def _nodes(args: argparse.Namespace) -> Finding:
    from nova0.cli.failure import NoNode
    from nova0.cli.machine import mesh_door, processes, settings
    from nova0.drivers.findings import OK, WARNING, Finding
    from nova0.mesh.errors import Unreachable

    try:
        with mesh_door.local_node(args) as node:
            members = [member for member in node.members() if {"host", "controller"} & set(member["roles"])]
    except NoNode:
        return Finding(
            "nodes", WARNING, "not checked, because nova0 is not running here", "run `nova0 agents` after starting it"
        )
    except Unreachable:  # The local socket of release 1954956 closes the connection on the first request.
        if not processes.runs_other_version(settings.state_path(args)):
            raise
        found = "an earlier release runs here, and this version cannot query it"
        return Finding("nodes", WARNING, found, "nova0 down && nova0 up --daemon, here and then on every host")
    if incompatible := [member for member in members if member["status"] == "incompatible"]:
        found = f"incompatible: {', '.join(member['node'] for member in incompatible)}"
        return Finding("nodes", WARNING, found, incompatible[0]["detail"])
    if away := [member["node"] for member in members if member["status"] != "up"]:
        return Finding("nodes", WARNING, f"not up: {', '.join(away)}", "upgrade these nodes before they reconnect")
    versions = sorted({member["version"] for member in members})
    if len(versions) > 1:
        return Finding(
            "nodes",
            WARNING,
            f"mixed versions: {', '.join(versions)}",
            "finish the previous upgrade: see `nova0 agents`",
        )
    return Finding("nodes", OK, f"all {len(members)} are up, with {versions[0]}")
