"""The calls with which a host serves the guests that have an IAM instance profile."""

from __future__ import annotations

from nova0.mesh.streams.tickets import Ticket
from nova0.mesh.surface import CONTROLLER, HOST, SHORT, Surface, call
from nova0.objects.fields import Uuid
from nova0.objects.instance_profile import TemporaryKeys


class InstanceProfilesAPI(Surface):
    """Every call raises InstanceNotFound unless the server is assigned to the calling host."""

    topic = "instance_profiles"
    served_by = CONTROLLER

    @call(timeout=SHORT, allow=HOST, repeatable=True)
    def current_keys(self, uuid: Uuid) -> TemporaryKeys | None:
        """Return the temporary keys of the server's role, or None if it has no role."""

    @call(timeout=SHORT, allow=HOST)
    def open_request(self, uuid: Uuid) -> Ticket:  # type: ignore[empty-body]
        """Return a ticket for a stream that carries one HTTP request to the AWS APIs. The request must be signed with
        the server's own keys. Raises Busy."""
