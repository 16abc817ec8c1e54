"""Whether running guests have taken their addresses: asked from their networks' gateways after each start, until they
do. Who has an address answers for it (ARP), whatever its security groups say."""

from __future__ import annotations

import errno
import logging
import time

from gevent.pool import Pool

from nova0.host.guests.guests import Guests
from nova0.host.guests.records import Record
from nova0.objects.errors import DriverError, NetworkError, NotSupported
from nova0.objects.network.topology import Port
from nova0.objects.states import PowerState

LOG = logging.getLogger(__name__)
BOOTS_S = 120.0  # a guest may take so long until it has its address
AT_ONCE = 8
ANSWER_S = 5.0  # the kernel gives up earlier where nobody answers
DISCARD = 9  # a port where nobody listens


class Addresses:
    def __init__(self, guests: Guests) -> None:
        self._guests = guests
        self._answered: dict[str, float | None] = {}  # uuid -> after which start
        self._silent: dict[str, str] = {}  # uuid -> its address that nobody has
        self._asked: set[str] = set()
        self._turns: dict[str, float] = {}  # uuid -> when it was asked last
        self._asking = Pool(AT_ONCE)

    def close(self) -> None:
        self._asking.kill()

    def silent(self) -> dict[str, str]:
        """uuid -> address, of guests that had time enough."""
        due = time.time() - BOOTS_S
        records = {uuid: self._guests.records.get(uuid) for uuid in self._silent}
        return {
            uuid: self._silent[uuid] for uuid, record in records.items() if record and (record.started_at or 0) < due
        }

    def look_at(self, records: list[Record]) -> None:
        """Ask those of these, which are to run, that did not answer since their start."""
        kept = (self._answered, self._silent, self._turns)
        for gone in set().union(*kept) - {record.uuid for record in records}:
            for one in kept:
                one.pop(gone, None)
        waiting = [
            record
            for record in records
            if record.uuid not in self._asked and self._answered.get(record.uuid, "") != record.started_at
        ]
        for record in sorted(waiting, key=lambda record: self._turns.get(record.uuid, 0.0)):
            if self._asking.free_count():
                self._asked.add(record.uuid)
                self._turns[record.uuid] = time.monotonic()
                self._asking.spawn(self._ask, record, record.started_at)

    def _ask(self, record: Record, started_at: float | None) -> None:
        uuid = record.uuid
        try:
            found = self._guests.driver.find(uuid)
            if found is None or found.power_state != PowerState.RUNNING:
                self._silent.pop(uuid, None)
                return
            silent = next((port.ip for port in record.instance.ports if port.ip and not self._answers(port)), "")
            if silent:
                self._silent[uuid] = silent
                return
        except NotSupported:  # no guest has an address here
            pass
        except (NetworkError, DriverError) as error:  # told by who looks after those; asked again
            LOG.debug("%s: address of %s: %s", self._guests.host, uuid, error)
            return
        finally:
            self._asked.discard(uuid)
        self._silent.pop(uuid, None)
        self._answered[uuid] = started_at

    def _answers(self, port: Port) -> bool:
        link = self._guests.networks.socket(port.network_id)
        try:
            link.settimeout(ANSWER_S)
            link.connect((port.ip, DISCARD))
        except OSError as error:
            return error.errno != errno.EHOSTUNREACH
        finally:
            link.close()
        return True
