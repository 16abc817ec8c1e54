"""How a host gets image bytes: by streams, from the controller and from hosts that have them verified."""

from __future__ import annotations

from nova0.mesh.streams.tickets import Ticket
from nova0.mesh.surface import CONTROLLER, HOST, LONG, SHORT, Surface, call
from nova0.objects.fields import HostName, PathPart
from nova0.objects.image import ImageHolders, ImageRef

PIECE = 1024 * 1024  # bytes `read` gives at most


class ImagesAPI(Surface):
    """The images agent of a controller. All calls raise NotAllowed for an image that no server on the calling host is
    made of, unless an administrator caches the image on that host."""

    topic = "images"
    served_by = CONTROLLER

    @call(timeout=SHORT, allow=HOST, repeatable=True)
    def stat(self, image_id: PathPart) -> ImageRef:  # type: ignore[empty-body]
        """Return the image's current metadata. Raises ImageUnusable when it is not active."""

    @call(timeout=LONG, allow=HOST, repeatable=True)
    def holders(self, image_id: PathPart) -> ImageHolders:  # type: ignore[empty-body]
        """Return the hosts that have the image, and the digest that verifies each block. The first call hashes the
        image, which takes about one second per GB. Raises ImageUnusable, with `coming` set while the image is being
        fetched from its image store."""

    @call(timeout=LONG, allow=HOST, repeatable=True)
    def ticket(self, image_id: PathPart, holder: HostName) -> Ticket:  # type: ignore[empty-body]
        """Return a ticket that lets the calling node fetch the image from `holder`. Raises ImageUnusable if `holder`
        has no complete copy, Unreachable."""
