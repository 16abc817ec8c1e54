"""Reports the controller's background tasks that fail, and a database that accepts no writes."""

from __future__ import annotations

from nova0.controller.health.issues import Issue
from nova0.controller.services import Services


def failing(services: Services) -> list[Issue]:
    """Return an issue for each task that keeps failing, hangs or has stopped. Hosts report their own tasks."""
    remedy = "see log/controller.log in the state directory; fix the cause, or run `nova0 down` and `nova0 up`"
    problems = services.mesh.task_problems() if services.mesh else {}
    return [Issue("controller", what, remedy, key=key) for key, what in problems.items()]


def database(services: Services) -> list[Issue]:
    """Return an issue from the time that the database refuses a transaction until a write succeeds."""
    if not (error := services.mesh and services.mesh.store_problem()):
        return []
    return [
        Issue(
            "controller",
            f"the database cannot save changes: {error}",
            "fix that; operations wait until then",
            key="writes",
            title="The cloud cannot save changes: its database fails",
        )
    ]
