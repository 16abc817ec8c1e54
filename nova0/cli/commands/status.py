"""Check whether this version can upgrade the running cloud.

Run this command on the controller after installing the new version and before `nova0 down && nova0 up`
(docs/how-to/upgrade.md). It checks the database schema, operations in progress, the policy file,
hosts and nodes, and changes nothing. The exit code is 1 if a problem blocks the upgrade.

Example:
    $ nova0 status
    SUBJECT  STATE    FOUND
    schema   warning  1 step is to be made, and there is no way back: 0019_live_migration
        nova0 backup first
    work     ok       none is under way
    policy   ok       there is no policy_file
    hosts    ok       all have service version 1
    nodes    ok       all 4 are up, with 0.2.0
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
        findings += [_work(store), _policy(), _hosts(store)] if findings[0].level != BLOCKS else []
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


def _policy() -> Finding:
    from pathlib import Path

    from nova0.config import CONF
    from nova0.controller.api import application
    from nova0.controller.identity.policy import Policy
    from nova0.drivers.findings import BLOCKS, OK, Finding

    if not CONF.policy_file:
        return Finding("policy", OK, "there is no policy_file")
    try:
        Policy(Path(CONF.policy_file), application.calls())
    except ValueError as error:
        return Finding("policy", BLOCKS, str(error), "mend it first: the controller would not start")
    return Finding("policy", OK, f"{CONF.policy_file} names calls that there are")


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
        return Finding("hosts", WARNING, found, "upgrade them after the controller: what needs that version waits")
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
        return Finding("nodes", WARNING, "nova0 does not run here, so nothing is known of them", "later: nova0 agents")
    except Unreachable:  # The local socket of release 1954956 closes the connection on the first request.
        if not processes.runs_other_version(settings.state_path(args)):
            raise
        found = "an earlier release runs here, and this version cannot query it"
        return Finding("nodes", WARNING, found, "nova0 down && nova0 up --daemon, here and then on every host")
    if incompatible := [member for member in members if member["status"] == "incompatible"]:
        found = f"incompatible: {', '.join(member['node'] for member in incompatible)}"
        return Finding("nodes", WARNING, found, incompatible[0]["detail"])
    if away := [member["node"] for member in members if member["status"] != "up"]:
        return Finding("nodes", WARNING, f"not up: {', '.join(away)}", "upgrade those before they come back")
    versions = sorted({member["version"] for member in members})
    if len(versions) > 1:
        return Finding("nodes", WARNING, f"they have {', '.join(versions)}", "finish the last upgrade: nova0 agents")
    return Finding("nodes", OK, f"all {len(members)} are up, with {versions[0]}")
