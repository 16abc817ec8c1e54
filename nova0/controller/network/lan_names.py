"""Assigns unique mDNS names to the servers and load balancers on the LAN. Call the functions in a transaction.

Up to three hosts answer for all names, wherever the servers run, so a migration or a failed machine changes nothing.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from functools import partial
from itertools import chain, count, islice

import gevent
from gevent.event import Event
from oslo_config import cfg
from peewee import BooleanField, CharField

from nova0.config import CONF, declare
from nova0.controller.conductor.service_agent import notify_hosts
from nova0.controller.db.base_table import JsonField, Table
from nova0.controller.db.changes.publication import Publication
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Store, StoreUnavailable
from nova0.controller.hooks import Hook
from nova0.controller.hosts import host_records
from nova0.controller.network import addresses, lan
from nova0.controller.network.extensions.dns import host_label
from nova0.controller.network.routing.candidates import Liveness, hosts_on
from nova0.controller.network.sharing import EVERYBODY
from nova0.controller.services import Hosts
from nova0.objects.network.lan_names import MAX_ADDRESSES, MAX_NAMES, LanName, LanNames, LanPlan
from nova0.system.tasks import Tasks

LOG = logging.getLogger(__name__)
SERVICE_VERSION = 10  # Hosts announce names from this version on.
MAX_RESPONDERS, MAX_CONFLICTS, MAX_BASE = 3, 15, 57
PAUSE_S, AUDIT_S = 0.25, 30.0
RESERVED = ("localhost", "wpad", "isatap")  # Clients look up the last two to find their proxy and their router.
APPLIANCE_NAMES: Hook[[], dict[str, str]] = Hook("appliance_names")  # It returns each name by the ID of its port.
_EXPOSED = """
    SELECT p.id, device_id, address, i.name FROM (
        SELECT port_id, address FROM floating_ip WHERE network_id = ? UNION ALL
        SELECT port_id, ip_address FROM subnet s JOIN fixed_address ON subnet_id = s.id
        WHERE network_id = ? AND ip_version = 4 AND cidr != ?
    ) AS found JOIN port p ON p.id = port_id
    LEFT JOIN instance i ON uuid = device_id AND substr(device_owner, 1, 8) = 'compute:' AND deleted_at IS NULL
    ORDER BY p.created_at, p.id, address
"""

declare(
    [
        cfg.BoolOpt(
            "lan_names",
            default=True,
            help="Announce servers and load balancers that have a LAN address as NAME.local by mDNS. The controller "
            "reads this option.",
        )
    ]
)


class LanNameRow(Table):
    device_id = CharField(primary_key=True)
    base = CharField()  # The device gets this label unless it is taken.
    label = CharField(unique=True)
    addresses = JsonField(default=list)
    lost = JsonField(default=list)  # Other machines have claimed these labels.
    is_confirmed = BooleanField(default=False)

    publishes = (Publication("networks", "(SELECT min(project_id) FROM port WHERE device_id = lan_name.device_id)"),)

    class Meta:
        table_name = "lan_name"

    def record(self) -> LanName:
        return LanName(self.label, tuple(self.addresses))


def name_of(device_id: str) -> str | None:
    """Return the name under which a server or load balancer answers."""
    row = LanNameRow.one("device_id", device_id)
    return f"{row.label}.local" if row and row.is_confirmed else None


def is_expected(device_id: str) -> bool:
    """Return whether a device has a name or is about to get one."""
    row = LanNameRow.one("device_id", device_id)
    return (row is None or len(row.lost) < MAX_CONFLICTS) and device_id in _exposed() and bool(_capable_hosts())


def _ports_on(found: lan.Lan) -> list[tuple[str, str, str, str | None]]:
    return DATABASE.rows(_EXPOSED, (found.network.id, found.network.id, lan.PLACEHOLDER_CIDR))


def _exposed() -> dict[str, tuple[str, list[str]]]:
    """Return the preferred label and the addresses of each device on the LAN."""
    if not CONF.lan_names or not (found := lan.find(EVERYBODY)):
        return {}
    appliances = {port_id: name for names in APPLIANCE_NAMES.each() for port_id, name in names.items()}
    devices: dict[str, tuple[str, list[str]]] = {}
    for port_id, device_id, address, server_name in _ports_on(found):
        if (name := appliances.get(port_id, server_name)) is not None:
            base = host_label(name[:MAX_BASE]) or f"{'server' if server_name else 'lb'}-{device_id[:8]}"
            devices.setdefault(device_id, (base, []))[1].append(address)
    return {id: (base, own[:MAX_ADDRESSES]) for id, (base, own) in islice(devices.items(), MAX_NAMES)}


def _updates() -> list[Callable[[], object]]:
    """Return the writes that bring the names up to date. A device keeps its label for as long as it can."""
    exposed, rows = _exposed(), {row.device_id: row for row in LanNameRow.where("TRUE")}
    hosts = HostRow.where("TRUE", names=("host",)) if exposed else []
    taken = {*RESERVED, *(host_label(row.host) for row in hosts)}
    current = {id: row for id, row in rows.items() if id in exposed and exposed[id][0] == row.base}
    kept = {id: row for id, row in current.items() if row.label not in taken and row.label not in row.lost}
    taken |= {row.label for row in kept.values()}
    writes: list[Callable[[], object]] = [row.delete_instance for id, row in rows.items() if id not in kept]
    for id, (base, own) in exposed.items():
        if id not in kept:
            lost = current[id].lost if id in current else []
            labels = chain([base], (f"{base}-{number}" for number in count(2)))
            taken.add(label := next(one for one in labels if one not in taken and one not in lost))
            writes.append(partial(LanNameRow.create, device_id=id, base=base, label=label, addresses=own, lost=lost))
        elif kept[id].addresses != own:
            writes.append(partial(LanNameRow.change, {"device_id": id}, addresses=own))
    return writes


def _capable_hosts() -> set[str]:
    """Return the hosts on the LAN that can announce names. In a simulated cloud, all hosts count as on the LAN."""
    is_current, found = HostRow.service_version >= SERVICE_VERSION, lan.find(EVERYBODY)
    ranges = host_records.reported("ranges", is_current)
    return hosts_on(found.network.id, is_current) if found and any(ranges.values()) else set(ranges)


def _responders(liveness: Liveness) -> tuple[str, ...]:
    hosts = _capable_hosts() - liveness.evicted if LanNameRow.where("TRUE LIMIT 1") else set()
    return tuple(sorted(hosts, key=lambda host: (liveness.is_down(host), host))[:MAX_RESPONDERS])


def _exchange(host: str, liveness: Liveness, held: set[LanName], lost: set[LanName]) -> LanPlan:
    if host not in _responders(liveness) or not (found := lan.find(EVERYBODY)):
        return LanPlan()
    rows = [row for row in LanNameRow.where("TRUE ORDER BY label") if len(row.lost) < MAX_CONFLICTS]
    for row in rows:
        if row.label not in row.lost and (row.record() in lost or (row.record() in held and not row.is_confirmed)):
            row.is_confirmed = row.record() not in lost
            row.lost += [] if row.is_confirmed else [row.label]
            row.save()
            notify_hosts("network", "lan_names")
    own = {one.partition("/")[0] for each in host_records.reported("ipv4_addresses").values() for one in each}
    return LanPlan(
        confirmed=tuple(row.record() for row in rows if row.is_confirmed),
        new=tuple(row.record() for row in rows if not row.is_confirmed and row.label not in row.lost),
        guest_addresses=tuple(address for _, _, address, _ in _ports_on(found)),
        host_addresses=tuple(sorted(ip for ip in own if any(addresses.holds(one.cidr, ip) for one in found.subnets))),
    )


class Publisher:
    """Updates the names on the leader, and calls `announce` with the hosts that must answer for them."""

    def __init__(self, store: Store, hosts: Hosts, announce: Callable[[tuple[str, ...]], None], tasks: Tasks) -> None:
        self._store, self._hosts, self._announce, self._tasks = store, hosts, announce, tasks
        self._wakeup, self._greenlet, self._started_at = Event(), gevent.Greenlet(self._run), time.monotonic()

    def start(self) -> None:
        self._greenlet.start()

    def stop(self) -> None:
        self._greenlet.kill()

    def update_soon(self) -> None:
        self._wakeup.set()

    def exchange(self, host: str, held: LanNames, lost: LanNames) -> LanPlan:
        """Record the results of a host's probes, and return the names that it must announce."""
        return self._store.write(partial(_exchange, host, self._liveness(), set(held), set(lost)))

    def _liveness(self) -> Liveness:
        return Liveness.of(self._hosts, silent_is_down=time.monotonic() - self._started_at > AUDIT_S)

    def _run(self) -> None:
        audit_at = 0.0
        while True:
            self._wakeup.clear()
            try:
                with self._tasks.run("update the names on the LAN"):
                    if changed := bool(self._store.read(_updates)):
                        self._store.write(lambda: [write() for write in _updates()])
                    if changed or time.monotonic() >= audit_at:
                        audit_at = time.monotonic() + AUDIT_S
                        if (hosts := self._store.read(partial(_responders, self._liveness()))) or changed:
                            self._announce(hosts)
            except StoreUnavailable as error:
                LOG.debug("the names on the LAN stay as they are: %s", error)
            except Exception:
                LOG.exception("updating the names on the LAN failed; retrying in %g s", AUDIT_S)
            gevent.sleep(PAUSE_S)
            self._wakeup.wait(AUDIT_S)
