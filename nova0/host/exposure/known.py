"""The exposed ports that concern this host, as the controller last named them; kept in a file for when it is away."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from pathlib import Path

import gevent
import msgspec
from gevent.event import AsyncResult

from nova0.mesh.errors import MeshError
from nova0.objects.errors import NetworkError
from nova0.objects.network.exposed import ExposedPort
from nova0.rpcapi.conductor import ConductorAPI
from nova0.system import atomic_file

LOG = logging.getLogger(__name__)
APART_S = 0.25  # between two questions to the controller, however many connections wait for an answer


class Known:
    """`ports`: by id. `then` runs after each question, also one that got no answer."""

    def __init__(self, host: str, file: Path, conductor: Callable[[], ConductorAPI], then: Callable[[], None]) -> None:
        self._host, self._file, self._conductor, self._then = host, file, conductor, then
        self.ports: dict[str, ExposedPort] = {}
        self._kept: dict[str, ExposedPort] = {}  # as the file has them
        self._next: AsyncResult | None = None  # of a question that has not begun
        self._asker: gevent.Greenlet | None = None
        self._not_before = 0.0
        self._is_closed = False

    def open(self) -> None:
        try:
            self.ports = self._kept = msgspec.json.decode(self._file.read_bytes(), type=dict[str, ExposedPort])
        except FileNotFoundError:
            return
        except (OSError, msgspec.DecodeError) as error:
            LOG.warning("%s: %s cannot be read (%s); requesting the exposed ports again", self._host, self._file, error)

    def close(self) -> None:
        self._is_closed = True
        if self._asker is not None:
            self._asker.kill()

    def refresh_soon(self) -> AsyncResult:
        """What gets "" when a question asked after this call is answered, else why it was not."""
        if self._next is None:
            self._next = AsyncResult()
        if not self._asker and not self._is_closed:
            self._asker = gevent.spawn(self._ask)
        return self._next

    def refresh(self) -> str:
        """As `refresh_soon`, and waits."""
        return str(self.refresh_soon().get())

    def _ask(self) -> None:
        while self._next is not None:
            gevent.sleep(max(0.0, self._not_before - time.monotonic()))
            asked, self._next, why = self._next, None, "see the host's log"
            try:
                self.ports, why = self._fetch(), ""
                self._keep()
            except MeshError as error:
                why = error.message
                LOG.debug("%s: its exposed ports stay as they are: %s", self._host, why)
            finally:
                self._not_before = time.monotonic() + APART_S
                asked.set(why)  # who waits goes on after `then`, which does not wait
                if not self._is_closed:
                    self._then()

    def _fetch(self) -> dict[str, ExposedPort]:
        found: dict[str, ExposedPort] = {}
        after: str | None = None
        while True:
            page = self._conductor().exposed_after(after)
            found |= {one.id: one for one in page.ports}
            if page.after is None:
                return found
            if page.after <= (after or ""):
                raise NetworkError(
                    "the controller's list of exposed ports never reaches its last page: see the controller's log"
                )
            after = page.after

    def _keep(self) -> None:
        try:
            if self.ports != self._kept:
                atomic_file.write(self._file, msgspec.json.encode(self.ports))
                self._kept = self.ports
        except OSError as error:
            LOG.warning("%s: cannot write %s: %s; retrying at the next reconciliation", self._host, self._file, error)
