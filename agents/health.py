"""Serves the cloud's health issues to `nova0 doctor` on the controller's local socket."""

from __future__ import annotations

from nova0.controller.health import issues
from nova0.controller.health.issues import Issue
from nova0.controller.services import Services
from nova0.mesh.surface import SELF, Surface, call


class HealthAgent(Surface):
    topic = "health"

    def __init__(self, services: Services) -> None:
        self._services = services

    @call(allow=SELF)
    def issues(self) -> dict[str, list[Issue]]:
        """Return the issues that the command does not find by itself."""
        return issues.find(self._services, lambda check: not check.has_offline_form)
