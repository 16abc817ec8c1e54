"""Runs on the leader: orders the certificate when it is due, and installs it on every controller."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

import gevent
from gevent.event import Event
from gevent.lock import Semaphore
from gevent.pool import Group

from nova0.config import CONF
from nova0.controller import acme_file
from nova0.controller.acme import state as states
from nova0.controller.acme.challenges import Challenges, checked_hook
from nova0.controller.acme.state import AcmeError, State
from nova0.controller.db.activity.recording import recorded
from nova0.controller.db.activity.records import Work
from nova0.controller.db.store import StoreUnavailable
from nova0.controller.network import exposure  # noqa: F401 - It declares exposed_port_ranges.
from nova0.controller.services import Services
from nova0.mesh.bus import Bus
from nova0.mesh.errors import MeshError
from nova0.mesh.members import Status
from nova0.objects.acme import AcmeSettings
from nova0.objects.fields import one_line
from nova0.rpcapi.replication import CertificateAPI, ControllerAPI

LOG = logging.getLogger(__name__)
POLL_INTERVAL_S = 60.0
REDELIVER_S = 5.0
LOCK_TIMEOUT_S = 30.0


class Renewer:
    """`local` does on this machine what the other controllers are asked to do over the mesh."""

    def __init__(self, services: Services, bus: Bus, local: CertificateAPI) -> None:
        self._services, self._bus, self._local = services, bus, local
        self._lock, self._wake = Semaphore(), Event()
        self._greenlet = gevent.Greenlet(self._run)

    def start(self) -> None:
        self._bus.on_member(lambda member, _: self._wake.set() if "controller" in member.roles else None)
        self._greenlet.start()

    def stop(self) -> None:
        self._greenlet.kill(timeout=5)

    def configure(self, settings: AcmeSettings | None, force: bool) -> None:
        """Order a certificate with new settings, or turn ACME off. A failure keeps the old settings and certificate."""
        with self._command():
            state = State()
            with suppress(AcmeError):  # Settings whose key is lost can only be replaced.
                state = states.load(self._services)
            if settings is None:
                states.save(self._services, state := State(account_key=state.account_key))
            elif settings != state.settings or state.failures:  # A repeated command must not use up a rate limit.
                self._check_names(settings.names, state, force)
                state = self._order(state, settings)
            self._deliver(state)

    def renew(self) -> None:
        with self._command():
            self._renew(states.load(self._services))

    @contextmanager
    def _command(self) -> Iterator[None]:
        if not self._lock.acquire(timeout=LOCK_TIMEOUT_S):
            raise AcmeError("another certificate order is in progress: try again in a few minutes")
        try:
            yield
        finally:
            self._lock.release()
            self._wake.set()

    def _check_names(self, names: list[str], state: State, force: bool) -> None:
        """Refuse to take a name from clients that trust only the cloud's own CA."""
        services, taken = self._services, state.settings.names if state.settings else []
        if why := states.obstacle(services) or states.name_conflict(services, names):
            raise AcmeError(why)
        for own in map(str.lower, acme_file.names_in((services.state_dir / "tls/server.pem").read_text())):
            is_kept = states.name_conflict(services, [own])
            if acme_file.covers(names, own) and not (force or is_kept or acme_file.covers(taken, own)):
                raise AcmeError(
                    f"{own} is also in the certificate of the cloud's own CA: if clients use that name with that CA, "
                    f"move them to {services.public_url} or remove their cacert, then add --force"
                )

    def _run(self) -> None:
        while True:
            self._wake.clear()
            delay_s = POLL_INTERVAL_S
            try:
                # Other health checks report the two suppressed errors.
                with (
                    self._lock,
                    self._bus.tasks.run("renew the ACME certificate", limit_s=3600),
                    suppress(AcmeError, StoreUnavailable),
                ):
                    delay_s = self._poll()
            except Exception:
                LOG.exception("the check of the ACME certificate failed; retrying in %g s", delay_s)
            self._wake.wait(delay_s)

    def _poll(self) -> float:
        """Deliver the certificate, renew it if it is due, and return the seconds until the next poll."""
        self._deliver(state := states.load(self._services))
        due_s = state.next_attempt() - time.time() if state.settings else POLL_INTERVAL_S
        if due_s <= 0:
            with suppress(AcmeError), recorded(self._services.store, Work(action="certificate.renew")) as recording:
                recording.is_external = True
                self._renew(state)
        return max(0, min(due_s, REDELIVER_S if state.undelivered else POLL_INTERVAL_S))

    def _renew(self, state: State) -> None:
        if state.settings is None:
            raise AcmeError("ACME is not configured: run `nova0 tls acme NAME`")
        # The attempt counts as failed until it succeeds, so that a crash or a full disk cannot cause a flood of orders.
        state.attempted, state.failures = time.time(), state.failures + 1
        states.save(self._services, state)
        try:
            self._deliver(self._order(state, state.settings))
        except AcmeError as error:
            state.attempted, state.error = time.time(), one_line(error.message)
            LOG.warning("the ACME certificate was not renewed: %s", state.error)
            states.save(self._services, state)
            raise

    def _order(self, state: State, settings: AcmeSettings) -> State:
        from nova0.controller.acme import order

        if why := states.obstacle(self._services):
            raise AcmeError(why)
        if settings.dns_hook:
            checked_hook(settings.dns_hook)
        elif any(settings.http_port in one for one in CONF.exposed_port_ranges):
            raise AcmeError(
                f"any member could take port {settings.http_port} with `nova0 expose`, and obtain certificates for "
                "these names: forward port 80 to an --http-port outside exposed_port_ranges, such as 880"
            )
        if not state.account_key:
            state.account_key = order.new_key()
            states.save(self._services, state)
        challenges = Challenges(settings, lambda *args: self._on_all(lambda one: one.answer_challenges(*args)))
        new = State(account_key=state.account_key, settings=settings)
        new.pem, new.expires = order.obtain(settings, state.account_key, challenges)
        new.obtained, new.cleanup_error = time.time(), challenges.cleanup_error
        states.save(self._services, new)
        LOG.info("obtained a certificate for %s until %s", ", ".join(settings.names), states.iso_time(new.expires))
        return new

    def _deliver(self, state: State) -> None:
        pem = state.pem if state.pem and not states.obstacle(self._services) else ""
        failed = {host: why for host, why in self._on_all(lambda one: one.install_certificate(pem)).items() if why}
        if state.account_key and failed.keys() != state.undelivered.keys():
            state.undelivered = failed
            states.save(self._services, state)

    def _on_all(self, call: Callable[[CertificateAPI], None]) -> dict[str, str]:
        """Call all reachable controllers in parallel, and return each one's error or ""."""

        def attempt(host: str) -> tuple[str, str]:
            try:
                call(self._local if host == self._bus.host else self._bus.stub(ControllerAPI, host))
            except (MeshError, OSError) as error:
                return host, one_line(str(error))
            return host, ""

        up = {one.host for one in self._bus.members() if ControllerAPI.topic in one.topics and one.status is Status.UP}
        return dict(Group().map(attempt, sorted({self._bus.host, *up})))
