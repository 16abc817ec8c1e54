"""Boots an isolated copy of a server from staged files, watches it for signs of life, and removes it."""

from __future__ import annotations

import logging
import re
from contextlib import suppress

from nova0.controller.compute.operations.recover import Recover
from nova0.controller.conductor.base import Done, Failed, RetryAfter, message_of
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.recovery import signs_of_life
from nova0.controller.recovery.operations.restore_copy import CopyWorkflow, RestoreCopyState
from nova0.controller.recovery.signs_of_life import Expectation, Observation
from nova0.controller.volume.operations.recover import RecoverVolume
from nova0.mesh.errors import MeshError
from nova0.objects.backup_copy import Outcome
from nova0.objects.diagnostics import GuestCounters
from nova0.objects.errors import NotSupported
from nova0.rpcapi.compute import ComputeAPI

log = logging.getLogger(__name__)
POLL_INTERVAL_S = 2.0
SIMULATED_VIRT_TYPE = "fake"


class BootTestState(RestoreCopyState, kw_only=True):
    expected: Expectation
    watching_since: float | None = None  # This time is by the store's steady clock.
    guest_started_at: float | None = None  # A different value from the host means that the guest was started again.
    outcome: Outcome | None = None


class BootTest(CopyWorkflow[BootTestState]):
    """Needs no client once the disks are transferred."""

    kind = "boot-test"
    steps = ("await_volumes", "await_server", "watch", "remove")
    starts_server = True

    def watch(self) -> Done | RetryAfter:
        state, moment = self.state, self.context.store.clock.now()
        if state.watching_since is None:
            state.stage, state.watching_since = "waiting for a sign of life", moment
        host, elapsed_s = self.context.store.read(self._host), moment - state.watching_since
        try:
            state.outcome = self._judge(host, elapsed_s)
        except MeshError as error:
            log.warning("the boot test of %s cannot observe its guest: %s", state.label, error)
            if elapsed_s >= state.expected.timeout_s or self.context.liveness.is_down(host.host):
                state.outcome = Outcome("not tested", f"{host.host} did not report the state of the copy")
        return RetryAfter(seconds=POLL_INTERVAL_S) if state.outcome is None else Done()

    def failure(self, error: Exception) -> str:
        """Replace the reason with a fixed sentence, because a host's error can quote the guest's console."""
        if self.row.cancel is not None:
            return "the test was cancelled"
        log.warning("the boot test of %s has no result: %s", self.state.label, message_of(error))
        if "No valid host was found" in message_of(error):
            return f"no {'volume pool' if self.step == 'await_volumes' else 'host'} has capacity for the copy"
        if found := re.search(r"only [0-9.]{1,12} [MG]iB are free", message_of(error)):
            return f"a host lacks the disk space for the copy: {found[0]}"
        where = f"search the controller's log for {self.row.request_id}"
        step = self.context.store.read(self._rejecting_step)
        if step == "start" and not self.state.expected.was_running:
            return f"the server was not running normally when it was saved, and its copy does not start: {where}"
        if step:
            cause = "the guest did not start" if step == "start" else "the host could not restore the disks"
            self.state.outcome = Outcome("failed", f"{cause}: `nova0 operation list --all` shows the host's error")
        return f"the copy could not be restored and started: {where}"

    def _rejecting_step(self) -> str:
        """Return the step in which a host has failed to use the data, or nothing if the cloud could not try."""
        parts = [(RecoverVolume.kind, id) for id in self.state.volume_ids] + [(Recover.kind, self.state.server_id)]
        for kind, subject in parts:
            for row in OperationRow.where("subject = ? AND kind = ?", subject, kind):
                if step := row.data.get("rejected_at"):
                    return str(step)
        return ""

    def _host(self) -> HostRow:
        host = HostRow.one("host", self.server().host or "")
        if host is None:
            raise Failed("the host of the copy has left the cluster")
        return host

    def _judge(self, host: HostRow, elapsed_s: float) -> Outcome | None:
        state, id = self.state, self.state.server_id
        if host.state.get("virt_type") == SIMULATED_VIRT_TYPE:
            return Outcome("not tested", f"{host.host} only simulates its guests")
        agent, console, counters = self.context.bus.stub(ComputeAPI, host.host), b"", GuestCounters()
        with suppress(NotSupported):
            counters = agent.counters().get(id, counters)
        with suppress(NotSupported):
            console = agent.console_log(id, signs_of_life.CONSOLE_BYTES)
        if (guest := agent.inspect(id)) is None:
            return Outcome("not tested", f"{host.host} has lost the copy")
        state.guest_started_at = state.guest_started_at or guest.started_at
        if guest.started_at not in (None, state.guest_started_at):
            return Outcome("not tested", f"{host.host} restarted the copy during the test")
        seen = Observation(elapsed_s=elapsed_s, guest=guest, console=console, counters=counters)
        return signs_of_life.judge(state.expected, seen)
