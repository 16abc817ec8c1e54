"""Runs the health checks that the services declare."""

from __future__ import annotations

import hashlib
import logging
import re
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import NamedTuple

import gevent
import msgspec
from msgspec.structs import replace

from nova0.alerting.tracker import Record
from nova0.controller import hooks
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.db.store import StoreDamaged, StoreUnavailable
from nova0.controller.services import Services
from nova0.controller.specs import registry
from nova0.controller.specs.model import Check
from nova0.metrics import Family, Sample, gauge
from nova0.objects.backup_copy import TEST_PROJECT

LOG = logging.getLogger(__name__)
METRICS_TIMEOUT_S = 2.0
RECORDS_FACT = "health_issues"
CHECK_FAILED = "check failed"


class Issue(msgspec.Struct, frozen=True):
    """A condition that needs an administrator. `host` is a host or another place, such as "cell east".

    `key` identifies the issue among those of its check and of its server, or else its host. A worse failure needs
    another key, because the other texts can change without a new alert. `title` is the subject of the alert. It leads
    with what is affected and how, as in "Server web is down: its kernel panicked", and defaults to `host` and `what`.
    """

    host: str
    what: str
    remedy: str
    server: str = ""
    is_expected: bool = False  # It usually ends by itself, so its alert waits longer.
    since: float | None = None  # `find` sets this Unix time once the monitor has seen the issue.
    key: str = ""
    title: str = ""


class Identity(NamedTuple):
    id: str
    key: str  # This is the digest of the issue's key, or empty.


def find(services: Services, wanted: Callable[[Check], bool] = lambda check: True) -> dict[str, list[Issue]]:
    """Return the issues by the name of their check. An unused service has none, and a check that fails is an issue."""
    used = {spec.name for spec in hooks.used_specs(services.store)}
    found = {
        check.name: _run(services, check) if spec.name in used else []
        for spec in registry.specs()
        for check in filter(wanted, spec.checks)
    }
    if servers := {one.server for some in found.values() for one in some if one.server}:
        ignored = services.store.read(lambda: _test_copies(servers))
        found = {name: [one for one in some if one.server not in ignored] for name, some in found.items()}
    known = services.store.read(records) if any(found.values()) else {}
    since = {id: one.item.since for id, one in known.items() if one.is_present or one.is_announced}
    return {
        name: [
            replace(one, since=since.get(id)) for (id, _), one in zip(identities(name, some, known), some, strict=True)
        ]
        for name, some in found.items()
    }


def identities(check: str, found: list[Issue], known: Mapping[str, Record] = {}) -> list[Identity]:
    """Return the identity of each issue of a check. An issue keeps the ID that it has in the records `known`.

    Hosts and records of release 0.4.0 have no keys. Such an issue is identified by its text before the first comma,
    colon or parenthesis, without numbers, and an issue with a key takes over the record that matches its text.
    """
    seen, identified = Counter[tuple[str, ...]](), []
    by_key = {one.item.key: id for id, one in known.items() if one.item.key}

    def digest(*parts: str) -> str:
        seen[parts] += 1
        return hashlib.sha256(repr((parts, seen[parts])).encode()).hexdigest()[:16]

    for one in found:
        subject, words = one.server or one.host, re.split(r"[,:(]", one.what, maxsplit=1)[0].split()
        by_text = digest(check, subject, *(word for word in words if not word.replace(".", "").isdigit()))
        key = one.key and digest(check, subject, "", one.key)
        takes_over = by_text in known and not known[by_text].item.key
        identified.append(Identity(by_key.get(key) or (by_text if takes_over or not key else key), key))
    return identified


def records() -> dict[str, Record]:
    """Return the issues that the monitor follows. Call this inside a transaction."""
    row = FactRow.one("name", RECORDS_FACT)
    return msgspec.convert(row.value, dict[str, Record]) if row else {}


def families(services: Services, more: Callable[[Services], list[Family]] = lambda services: []) -> list[Family]:
    """Return the metric of the issues, and `more`. There are no samples if the database does not answer in time."""
    found: dict[str, list[Issue]] = {}
    others: list[Family] = []
    with suppress(StoreUnavailable), gevent.Timeout(METRICS_TIMEOUT_S, False):
        found, others = find(services), more(services)
    samples = [Sample({"check": name}, len(issues)) for name, issues in found.items()]
    return [gauge("nova0_health_issues", "Current health issues by check.", *samples), *others]


def _test_copies(servers: set[str]) -> set[str]:
    """Return those of the servers that boot tests have created, whose conditions need no administrator."""
    query = InstanceRow.select(InstanceRow.uuid).where(InstanceRow.project_id == TEST_PROJECT)
    return {row.uuid for row in query.where(InstanceRow.uuid.in_(list(servers)))}


def _run(services: Services, check: Check) -> list[Issue]:
    try:
        return list(registry.resolve(check.function)(services))
    except (StoreUnavailable, StoreDamaged):
        raise
    except Exception:
        LOG.exception("the health check %s failed", check.name)
        return [
            Issue("controller", f"the health check {check.name} failed", "see the controller's log", key=CHECK_FAILED)
        ]
