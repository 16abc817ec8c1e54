"""Asks hosts for their disk space before a task of several steps changes anything."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager

from nova0.mesh.bus import Bus
from nova0.mesh.errors import MeshError
from nova0.objects.errors import NoSpace
from nova0.rpcapi.compute import ComputeAPI

log = logging.getLogger(__name__)


@contextmanager
def asking(bus: Bus, host: str) -> Iterator[ComputeAPI]:
    """Yield a stub of the host, and let only NoSpace through.

    A host that cannot answer, such as one of an earlier release, still checks the space in each step."""
    try:
        yield bus.stub(ComputeAPI, host)
    except NoSpace:
        raise
    except MeshError as error:
        log.warning("the disk space of %s was not checked in advance: %s", host, error.message)
