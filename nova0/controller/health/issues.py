"""Runs the health checks that the services declare."""

from __future__ import annotations

import logging
from collections.abc import Callable

import gevent
import msgspec

from nova0.controller import hooks
from nova0.controller.db.store import StoreDamaged, StoreUnavailable
from nova0.controller.services import Services
from nova0.controller.specs import registry
from nova0.controller.specs.model import Check
from nova0.metrics import Family, Sample, gauge

LOG = logging.getLogger(__name__)
METRICS_TIMEOUT_S = 2.0


class Issue(msgspec.Struct, frozen=True):
    """A condition that needs an administrator. `host` is a host or another place, such as "cell east"."""

    host: str
    what: str
    remedy: str
    server: str = ""


def find(services: Services, wanted: Callable[[Check], bool] = lambda check: True) -> dict[str, list[Issue]]:
    """Return the issues by the name of their check. An unused service has none, and a check that fails is an issue."""
    used = {spec.name for spec in hooks.used_specs(services.store)}
    return {
        check.name: _run(services, check) if spec.name in used else []
        for spec in registry.specs()
        for check in filter(wanted, spec.checks)
    }


def families(services: Services) -> list[Family]:
    """Return the metric of the issues. It has no samples if the database does not answer in time."""
    try:
        found = gevent.with_timeout(METRICS_TIMEOUT_S, find, services, timeout_value={})
    except (StoreUnavailable, StoreDamaged):
        found = {}
    samples = [Sample({"check": name}, len(issues)) for name, issues in found.items()]
    return [gauge("nova0_health_issues", "Current health issues by check.", *samples)]


def _run(services: Services, check: Check) -> list[Issue]:
    try:
        return list(registry.resolve(check.function)(services))
    except (StoreUnavailable, StoreDamaged):
        raise
    except Exception:
        LOG.exception("the health check %s failed", check.name)
        return [Issue("controller", f"the health check {check.name} failed", "see the controller's log")]
