"""What only a server's host knows: its serial log, its counters. Not in a transaction: these wait for the host."""

from __future__ import annotations

from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import Conflict, NotFound, Refused, Unimplemented
from nova0.controller.servers import instances, preconditions
from nova0.controller.services import Services
from nova0.mesh.errors import MeshError
from nova0.objects.diagnostics import Diagnostics
from nova0.objects.errors import InstanceNotFound, NotSupported
from nova0.objects.states import PowerState

MOST_BYTES = 100 * 1024  # as much as Nova answers at once


class HostDoesNotAnswer(Refused):
    status = 503


def output(services: Services, uuid: str, context: RequestContext, lines: int | None) -> str:
    """The last `lines` (None or negative: all that is kept); what follows the last newline counts as one.

    Raises NotFound, Conflict, Unimplemented, HostDoesNotAnswer.
    """

    def ready() -> InstanceRow:
        row = instances.get(uuid, context)
        preconditions.check("consoles", preconditions.CONSOLES, row, context)
        return row

    row = services.store.read(ready)
    try:
        log = services.guests.console_log(str(row.host), uuid, MOST_BYTES)
    except InstanceNotFound:
        message = f"Unable to get console: instance {uuid} was not found on {row.host}"
        raise NotFound(services.redacted(context, message)) from None
    except NotSupported as error:
        message = f"The driver on {row.host} does not support console logs: {error.message}"
        raise Unimplemented(services.redacted(context, message)) from None
    except MeshError as error:
        message = f"Unable to get the console log from {row.host}: {error.message}"
        raise HostDoesNotAnswer(services.redacted(context, message)) from None
    text = log.decode("utf-8", "replace")
    # XML 1.0 and many terminals can't carry most control characters; Nova strips them too.
    text = "".join(letter for letter in text if letter >= " " or letter in "\n\r\t\x1b")
    if lines is None or lines < 0:
        return text
    return "\n".join(text.split("\n")[-lines:]) if lines else ""


def diagnostics(services: Services, uuid: str, context: RequestContext) -> tuple[InstanceRow, Diagnostics]:
    """Raises as `output`."""
    row = services.store.read(lambda: instances.get(uuid, context))
    if not row.host or row.power_state != PowerState.RUNNING:
        raise Conflict(f"Cannot 'get_diagnostics' instance {uuid} while it is not running")
    try:
        return row, services.guests.diagnostics(row.host, uuid)
    except NotSupported as error:
        raise Unimplemented(services.redacted(context, error.message)) from None
    except MeshError as error:
        message = f"Unable to get diagnostics from {row.host}: {error.message}"
        raise HostDoesNotAnswer(services.redacted(context, message)) from None
