"""Keeps this host's name server and its guests' resolvers as the controller defines them, and reports the result."""

from __future__ import annotations

import logging
import re
from typing import Any

from nova0.host.dns.name_server import NameServer, configured_addresses
from nova0.host.dns.state import DnsState, without_serials
from nova0.host.features.desired_state import DesiredState, require_trusted_store
from nova0.host.features.feature import Feature, HostContext
from nova0.host.features.specs import FeatureSpec
from nova0.mesh.errors import Busy, CallTimeout, MeshError, StoreMismatch, Unreachable
from nova0.objects.errors import ControllerUnavailable, NetworkError
from nova0.objects.network.dns import MAX_ERROR_LENGTH, DnsPlan, Zone, ZoneReport
from nova0.rpcapi.dns import DnsControllerAPI, DnsHostAPI

LOG = logging.getLogger(__name__)
POLL_INTERVAL_S = 2.0
OUTDATED_STORE = "A name server has newer data than the controller. An administrator must run `nova0 doctor`."


class DnsZones(Feature, DnsHostAPI):
    def __init__(self, spec: FeatureSpec, context: HostContext) -> None:
        super().__init__(spec, context)
        self._host, self._driver, self._files = self.bus.host, self.networks.driver, DnsState(context.state_dir)
        self._addresses = configured_addresses(self._host, context.address)
        file = None if self._driver.is_simulated else self._files.plan
        self._plan = DesiredState(self.bus, file, DnsPlan, without_serials)
        self._driver.set_dns_plan(self._plan.value)
        self._server: NameServer | None = None
        self._errors: dict[str, str] = {}
        self._needs_plan = False

    def open(self) -> None:
        if not (self._driver.is_simulated or self._plan.value.is_server):
            self._files.remove_server()
        super().open()

    def dns_changed(self, all_hosts: bool) -> None:
        if all_hosts or (self._addresses and self.is_installed()):
            self.refresh_soon()

    def refresh_soon(self) -> None:
        self._needs_plan = True
        super().refresh_soon()

    def poll_interval_s(self) -> float | None:
        return POLL_INTERVAL_S if self._plan.value.is_server else None

    def host_state(self) -> dict[str, Any]:
        return {"dns_addresses": self._addresses if self.is_installed() else ()}

    def synchronize(self) -> None:
        """Keep the name server running, and call the controller only after a request, a failure or a new error."""
        if self._serve() or self._needs_plan:
            self._needs_plan = False
            try:
                self._follow_controller()
            except Exception:
                self._needs_plan = True
                raise

    def _controller(self) -> DnsControllerAPI:
        return self.bus.stub(DnsControllerAPI)

    def _name_server(self) -> NameServer:
        if self._server is None and not self._driver.is_simulated:
            from nova0.host.dns.knot import Knot

            self._server = Knot(self._files)
        self._server = self._server or NameServer()
        return self._server

    def _serve(self) -> bool:
        """Apply the stored plan without the controller, and return whether the errors have changed."""
        plan, before = self._plan.value, self._errors
        if plan.is_server or self._server:
            try:
                wanted = plan if plan.is_server and self._addresses else DnsPlan()
                self._errors = self._name_server().serve(wanted, self._addresses)
            except (NetworkError, OSError) as error:
                self._errors = {zone.name: _describe(error) for zone in plan.zones}
        for message in set(self._errors.values()) - set(before.values()):
            LOG.error("%s: serving DNS zones failed: %s", self._host, message)
        return self._errors != before

    def _follow_controller(self) -> None:
        plan = self._controller().dns_plan()
        zones = plan.zones if plan.is_server and self._addresses else ()
        try:
            self._plan.accept(plan)
        except (StoreMismatch, OSError) as error:
            text = OUTDATED_STORE if isinstance(error, StoreMismatch) else _printable(_describe(error))
            self._report({zone: ZoneReport(zone.version.serial, text) for zone in zones})
            raise
        finally:
            self._driver.set_dns_plan(self._plan.value)
        obstacles = {zone: self._fetch(zone) for zone in zones}
        self._serve()
        self._report({zone: obstacle or self._result(zone) for zone, obstacle in obstacles.items()})

    def _report(self, reports: dict[Zone, ZoneReport]) -> None:
        if changed := {zone.id: report for zone, report in reports.items() if report != zone.report}:
            self._controller().report_dns_zones(changed)

    def _fetch(self, zone: Zone) -> ZoneReport | None:
        """Store the zone's current records. If that is not possible, return what to report."""
        stored = self._name_server().versions.get(zone.name)
        if stored == zone.version:
            return None
        if stored and stored.serial >= zone.version.serial:
            return ZoneReport(stored.serial, is_ahead=True)
        try:
            if (file := self._controller().dns_zone_file(zone.id)) is None:
                return zone.report
            require_trusted_store(self.bus)
            self._name_server().store(zone.name, file)
        except (Unreachable, CallTimeout, Busy, ControllerUnavailable, StoreMismatch):
            raise
        except (MeshError, OSError) as error:
            self._needs_plan = True
            return ZoneReport(zone.version.serial, _printable(_describe(error)))
        return None

    def _result(self, zone: Zone) -> ZoneReport:
        return ZoneReport(self._name_server().versions[zone.name].serial, _printable(self._errors.get(zone.name, "")))


def _describe(error: MeshError | OSError) -> str:
    if isinstance(error, OSError):
        return f"A name server failed: {error.strerror or error}"
    return error.message if isinstance(error, NetworkError) else "The controller cannot read the zone. See its log."


def _printable(text: str) -> str:
    return re.sub(r"[^ -~]+", " ", text)[:MAX_ERROR_LENGTH]
