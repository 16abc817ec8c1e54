"""Keeps this host's name server and its guests' resolvers as the controller defines them, and reports the result."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable

from gevent.event import Event
from gevent.pool import Group

from nova0.host.guests.networks import Networks
from nova0.host.network.dns.name_server import NameServer, configured_addresses
from nova0.mesh.errors import Busy, CallTimeout, MeshError, UnknownMethod, Unreachable
from nova0.objects.errors import ControllerUnavailable, NetworkError
from nova0.objects.network.dns import MAX_ERROR_LENGTH, DnsPlan, Zone, ZoneReport
from nova0.rpcapi.conductor import ConductorAPI
from nova0.system.tasks import Tasks

LOG = logging.getLogger(__name__)
POLL_INTERVAL_S = 2.0
OUTDATED_STORE = "A name server has newer data than the controller. An administrator must run `nova0 doctor`."


class DnsZones:
    """The synchronization of a host's DNS zones. Without any zone, it keeps no greenlet running."""

    def __init__(
        self, networks: Networks, conductor: Callable[[], ConductorAPI], own_address: str, tasks: Tasks
    ) -> None:
        self._tasks = tasks
        self._host, self._driver, self._conductor = networks.host, networks.driver, conductor
        self._store_mismatch = networks.store_mismatch
        self._addresses = configured_addresses(self._host, own_address)
        self._server: NameServer | None = None
        self._errors: dict[str, str] = {}
        self._greenlets, self._wake = Group(), Event()
        self._is_running = self._is_closed = self._needs_plan = False

    def addresses(self) -> tuple[str, ...]:
        """Return the addresses at which this host can serve zones now."""
        return self._addresses if self._driver.runs_name_server() else ()

    def refresh_soon(self) -> None:
        """Fetch the plan in the background. The first call also serves the zones that an earlier run has stored."""
        self._needs_plan = True
        self._wake.set()
        if not (self._is_running or self._is_closed):
            self._is_running = True
            self._greenlets.spawn(self._run)

    def close(self) -> None:
        """Stop synchronizing, and leave the name server running."""
        self._is_closed = True
        self._greenlets.kill()

    def _run(self) -> None:
        failure = ""
        while self._needs_plan or self._driver.dns_plan.is_server:
            self._wake.wait(POLL_INTERVAL_S)
            self._wake.clear()
            try:
                with self._tasks.run("update DNS zones"):
                    if self._serve() or self._needs_plan:
                        self._needs_plan = False
                        self._synchronize()
                failure = ""
            except (UnknownMethod, Unreachable) as error:  # The controller's upgrade or return causes a refresh.
                LOG.debug("%s: DNS zones stay as they are: %s", self._host, error)
            except Exception as error:
                if failure != repr(error):
                    is_bug = not isinstance(error, MeshError | OSError)
                    LOG.warning("%s: updating DNS zones failed: %s; retrying", self._host, error, exc_info=is_bug)
                self._needs_plan, failure = True, repr(error)
        self._is_running = False

    def _name_server(self) -> NameServer:
        self._server = self._server or self._driver.name_server()
        return self._server

    def _serve(self) -> bool:
        """Apply the stored plan without the controller, and return whether the errors have changed."""
        plan, before = self._driver.dns_plan, self._errors
        if plan.is_server or self._server:
            try:
                wanted = plan if plan.is_server and self._addresses else DnsPlan()
                self._errors = self._name_server().serve(wanted, self._addresses)
            except (NetworkError, OSError) as error:
                self._errors = {zone.name: _describe(error) for zone in plan.zones}
        for message in set(self._errors.values()) - set(before.values()):
            LOG.error("%s: serving DNS zones failed: %s", self._host, message)
        return self._errors != before

    def _synchronize(self) -> None:
        plan = self._conductor().dns_plan()
        zones = plan.zones if plan.is_server and self._addresses else ()
        if self._store_mismatch():  # An outdated store must neither remove nor revert a zone.
            self._needs_plan = bool(plan.zones or self._driver.dns_plan.zones)
            reports = {zone: ZoneReport(zone.version.serial, OUTDATED_STORE) for zone in zones}
        else:
            try:
                self._driver.set_dns_plan(plan)
            except OSError as error:
                reports = {zone: self._retry(zone, error) for zone in zones}
            else:
                obstacles = {zone: self._fetch(zone) for zone in zones}
                self._serve()
                reports = {zone: obstacle or self._result(zone) for zone, obstacle in obstacles.items()}
        if changed := {zone.id: report for zone, report in reports.items() if report != zone.report}:
            self._conductor().report_dns_zones(changed)

    def _fetch(self, zone: Zone) -> ZoneReport | None:
        """Store the zone's current records. If that is not possible, return what to report."""
        stored = self._name_server().versions.get(zone.name)
        if stored == zone.version:
            return None
        if stored and stored.serial >= zone.version.serial:
            return ZoneReport(stored.serial, is_ahead=True)
        try:
            if (file := self._conductor().dns_zone_file(zone.id)) is None or self._store_mismatch():
                return zone.report
            self._name_server().store(zone.name, file)
        except (Unreachable, CallTimeout, Busy, ControllerUnavailable):
            raise
        except (MeshError, OSError) as error:
            return self._retry(zone, error)
        return None

    def _retry(self, zone: Zone, error: MeshError | OSError) -> ZoneReport:
        self._needs_plan = True
        return ZoneReport(zone.version.serial, _printable(_describe(error)))

    def _result(self, zone: Zone) -> ZoneReport:
        return ZoneReport(self._name_server().versions[zone.name].serial, _printable(self._errors.get(zone.name, "")))


def _describe(error: MeshError | OSError) -> str:
    if isinstance(error, OSError):
        return f"A name server failed: {error.strerror or error}"
    return error.message if isinstance(error, NetworkError) else "The controller cannot read the zone. See its log."


def _printable(text: str) -> str:
    return re.sub(r"[^ -~]+", " ", text)[:MAX_ERROR_LENGTH]
