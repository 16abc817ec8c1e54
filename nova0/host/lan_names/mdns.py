"""Answers for host names on one IPv4 link (RFC 6762), and gives a name up when another machine claims it.

zeroconf encodes and decodes the packets. Its own responder cannot be used, because it publishes an address only as a
part of a service, and neither probes a host name nor detects a conflict over one.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from ipaddress import IPv4Address, IPv4Interface

import gevent
from gevent import socket
from gevent.lock import Semaphore
from zeroconf import DNSAddress, DNSIncoming, DNSNsec, DNSOutgoing, DNSQuestion, DNSRecord, Error

from nova0.objects.network.lan_names import LanName, LanPlan
from nova0.system.threads import let_others

LOG = logging.getLogger(__name__)
GROUP, PORT, IP_MULTICAST_ALL = "224.0.0.251", 5353, 49
A, AAAA, NSEC, ANY, IN, UNIQUE, RESPONSE = 1, 28, 47, 255, 1, 0x8001, 0x8400
TTL_S, UNICAST_TTL_S = 60, 10  # Avahi uses 120 s, so the TTL distinguishes our records from those of a host's Avahi.
# A name takes one step in each interval. Plain queries come first, because another nova0 cloud would yield to a probe.
STEP_S, FIRST_PROBE, HELD, LAST_STEP = 0.25, 3, 6, 10
PACE_S = 0.002  # A burst of probes would overflow the receive buffer, and hide a conflict.
MIN_REPEAT_S, MAX_PACKET, MAX_QUESTIONS = 0.2, 9000, 64


class Responder:
    """`on_result` is called when a name becomes held or lost. The constructor raises OSError."""

    def __init__(self, link: IPv4Interface, on_result: Callable[[], None]) -> None:
        self._link, self._on_result = link, on_result
        self._plan, self._guests = LanPlan(), set[str]()
        self._names: dict[str, LanName] = {}
        self._steps: dict[LanName, int] = {}
        self._answered_at: dict[LanName, float] = {}
        self._sending = Semaphore()  # Only one greenlet can wait for space in the socket's buffer.
        self.lost: set[LanName] = set()
        self._socket = _open(link.ip)
        self._receiver, self._prober = gevent.spawn(self._receive), gevent.spawn(self._probe)

    def close(self) -> None:
        """Stop answering without withdrawing the names, for which other hosts may still answer."""
        gevent.killall([self._receiver, self._prober])
        self._socket.close()

    def held(self) -> set[LanName]:
        return {name for name, step in self._steps.items() if step >= HELD}

    def apply(self, plan: LanPlan) -> None:
        names = {one for one in (*plan.confirmed, *plan.new) if self._records(one)}
        gone = self.held() - names
        self.lost &= names
        self._plan, self._guests = plan, set(plan.guest_addresses)
        self._names = {f"{one.label}.local.": one for one in names}
        self._steps, self._answered_at = {one: self._steps.get(one, 0) for one in names - self.lost}, {}
        self._prober = self._prober or gevent.spawn(self._probe)
        self._announce(gone, ttl=0)

    def _probe(self) -> None:
        while due := {name: step + 1 for name, step in self._steps.items() if step < LAST_STEP}:
            self._steps |= due
            for name in (name for name, step in due.items() if step < HELD):
                query = DNSOutgoing(0)
                query.add_question(DNSQuestion(f"{name.label}.local.", ANY, IN))
                if due[name] >= FIRST_PROBE:
                    query.authorities.extend(self._records(name, kind=IN))  # type: ignore[arg-type]
                self._send(query)
                gevent.sleep(PACE_S)
            self._announce(name for name in due if self._steps.get(name) in (HELD, LAST_STEP))
            if HELD in due.values():
                self._on_result()
            gevent.sleep(STEP_S)

    def _receive(self) -> None:
        while True:
            try:
                data, source = self._socket.recvfrom(MAX_PACKET)
                if IPv4Address(source[0]) in self._link.network and (message := DNSIncoming(data)).valid:
                    self._handle(message, source)
            except (OSError, Error) as error:
                LOG.debug("an mDNS packet on %s is ignored: %s", self._link, error)
            let_others()

    def _handle(self, message: DNSIncoming, source: tuple[str, int]) -> None:
        is_claim = source[1] == PORT and (message.is_response() or message.is_probe())
        for record in message.answers() if is_claim else ():
            if (
                (name := self._names.get(record.key))
                and name in self._steps
                and self._is_rival(name, record, source[0])
            ):
                self._resolve_conflict(name, source[0])
        for question in message.questions[:MAX_QUESTIONS] if message.is_query() else ():
            name = self._names.get(question.key)
            if name is None or self._steps.get(name, 0) < HELD or question.type not in (A, AAAA, ANY):
                continue
            if source[1] != PORT:  # An ordinary DNS client expects one unicast reply.
                reply = DNSOutgoing(RESPONSE, multicast=False, id_=message.id)
                reply.add_question(question)
                for record in self._records(name, UNICAST_TTL_S) if question.type != AAAA else ():
                    reply.add_answer_at_time(record, 0)
                self._send(reply, source)
                return
            if not (is_claim and source[0] in name.addresses):  # The guest itself may use its name too.
                self._answer(name)

    def _is_rival(self, name: LanName, record: DNSRecord, source: str) -> bool:
        is_ours = source in name.addresses or (record.ttl == TTL_S and source in self._plan.host_addresses)
        return isinstance(record, DNSAddress) and record.ttl > 0 and not is_ours and record not in self._records(name)

    def _resolve_conflict(self, name: LanName, source: str) -> None:
        """Defend an established name against the cloud's other guests, and yield to every other machine."""
        is_held = self._steps[name] >= HELD
        if source in self._guests and (is_held or name in self._plan.confirmed):
            self._answer(name)
            return
        LOG.warning("the machine at %s uses the name %s.local; requesting another name", source, name.label)
        del self._steps[name]
        self.lost.add(name)
        self._announce([name] if is_held else [], ttl=0)
        self._on_result()

    def _answer(self, name: LanName) -> None:
        if time.monotonic() - self._answered_at.get(name, 0) >= MIN_REPEAT_S:
            self._answered_at[name] = time.monotonic()
            self._announce([name])

    def _announce(self, names: Iterable[LanName], ttl: int = TTL_S) -> None:
        """Send the records to everyone. NSEC says that there is no IPv6 address, so that no client waits for one."""
        for name in names:
            response, kind, owner = DNSOutgoing(RESPONSE), UNIQUE if ttl else IN, f"{name.label}.local."
            for record in self._records(name, ttl, kind):
                response.add_answer_at_time(record, 0)
            response.add_additional_answer(DNSNsec(owner, NSEC, kind, ttl, owner, [A]))
            self._send(response)

    def _records(self, name: LanName, ttl: int = TTL_S, kind: int = UNIQUE) -> list[DNSRecord]:
        here = [one for one in map(IPv4Address, name.addresses) if one in self._link.network]
        return [DNSAddress(f"{name.label}.local.", A, kind, ttl, one.packed) for one in here]

    def _send(self, message: DNSOutgoing, target: tuple[str, int] = (GROUP, PORT)) -> None:
        try:
            for packet in message.packets():
                with self._sending:
                    self._socket.sendto(packet, target)
        except OSError as error:
            LOG.debug("an mDNS packet on %s was not sent: %s", self._link, error)


def _open(address: IPv4Address) -> socket.socket:
    """Return a socket that receives only this link's multicast, so it takes no packet from another responder."""
    with ExitStack() as on_error:
        opened = on_error.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        opened.setsockopt(socket.IPPROTO_IP, IP_MULTICAST_ALL, 0)
        opened.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, 255)
        opened.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, address.packed)
        opened.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton(GROUP) + address.packed)
        opened.bind((GROUP, PORT))
        on_error.pop_all()
        return opened
