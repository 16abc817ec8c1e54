"""Look whether this nova0 can take over from the one that runs. Changes nothing.

Run it on the controller after installing, before `nova0 down && nova0 up` (docs/upgrade.md). It looks at the store's
schema, at work under way, and at the nodes. Exit code 1 when something blocks.

Example:
    $ nova0 upgrade-check
    SUBJECT  STATE    FOUND
    schema   warning  1 step is to be made, and there is no way back: 0019_live_migration
        nova0 backup first
    work     ok       none is under way
    nodes    ok       all 4 are up, with 0.1.0
"""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from nova0.controller.db.sql.connection import Connection
    from nova0.drivers.findings import Finding

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> int:
    from dataclasses import asdict
    from pathlib import Path

    from nova0.cli.machine import settings
    from nova0.cli.output import show_json, show_table
    from nova0.cli.store import access
    from nova0.drivers.findings import BLOCKS

    with access.snapshot(Path(settings.load(args).state_path)) as store:
        findings = [_schema(store)]
        findings += [_work(store)] if findings[0].level != BLOCKS else []
    findings.append(_nodes(args))
    if args.json:
        show_json([asdict(finding) for finding in findings])
    else:
        rows = [[finding.subject, finding.level, finding.found, finding.remedy] for finding in findings]
        show_table(["SUBJECT", "STATE", "FOUND", "REMEDY"], rows, below="REMEDY")
    return 1 if any(finding.level == BLOCKS for finding in findings) else 0


def _schema(store: Connection) -> Finding:
    from nova0.controller.db import migrations
    from nova0.drivers.findings import OK, WARNING, Finding, refusal

    try:
        steps = [path.stem for _, path in migrations.pending(store)]
    except migrations.StoreTooNew as error:
        return refusal("schema", str(error))
    if not steps:
        return Finding("schema", OK, "as this nova0 has it")
    count = "1 step is" if len(steps) == 1 else f"{len(steps)} steps are"
    return Finding(
        "schema", WARNING, f"{count} to be made, and there is no way back: {', '.join(steps)}", "nova0 backup first"
    )


def _work(store: Connection) -> Finding:
    from nova0.controller.conductor import kinds
    from nova0.controller.db.operation_tables import UNFINISHED
    from nova0.drivers.findings import BLOCKS, OK, WARNING, Finding

    counts = dict(store.rows(f"SELECT kind, count(*) FROM operation WHERE state IN {UNFINISHED} GROUP BY kind"))  # noqa: S608
    if unknown := sorted(counts.keys() - kinds.known().keys()):
        return Finding("work", BLOCKS, f"this nova0 could not go on with {', '.join(unknown)}", "wait for its end")
    if moving := counts.get("live_migrate"):
        remedy = "wait: one whose host is restarted ends with its server where it was"
        return Finding("work", WARNING, f"live migrations are under way: {moving}", remedy)
    return Finding("work", OK, f"{sum(counts.values())} under way, and will go on" if counts else "none is under way")


def _nodes(args: argparse.Namespace) -> Finding:
    from nova0.cli.failure import NoNode
    from nova0.cli.machine import mesh_door
    from nova0.drivers.findings import OK, WARNING, Finding

    try:
        with mesh_door.local_node(args) as node:
            members = [member for member in node.members() if {"host", "controller"} & set(member["roles"])]
    except NoNode:
        return Finding("nodes", WARNING, "nova0 does not run here, so nothing is known of them", "later: nova0 agents")
    if away := [member["node"] for member in members if member["status"] != "up"]:
        return Finding("nodes", WARNING, f"not up: {', '.join(away)}", "upgrade those before they come back")
    versions = sorted({member["version"] for member in members})
    if len(versions) > 1:
        return Finding("nodes", WARNING, f"they have {', '.join(versions)}", "finish the last upgrade: nova0 agents")
    return Finding("nodes", OK, f"all {len(members)} are up, with {versions[0]}")
