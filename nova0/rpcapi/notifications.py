"""What became of servers, as casts."""

from __future__ import annotations

from typing import Any

from nova0.mesh.surface import CONTROLLER, OPERATOR, Surface, cast
from nova0.objects.fields import Generation


class NotificationsAPI(Surface):
    """Of all projects, and so not for hosts."""

    topic = "notifications"
    served_by = CONTROLLER
    heard_by = OPERATOR

    @cast(allow=CONTROLLER)
    def notify(self, id: Generation, message: dict[str, Any]) -> None:
        """Publish a Nova versioned notification. IDs are consecutive, so a subscriber can detect a missed notification
        and read it from GET /nova0/v1/events."""
