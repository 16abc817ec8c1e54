"""Follows the list of notes. The daemon is `tail`, which stands for any program that reads a file."""

from __future__ import annotations

from pathlib import Path

from nova0.rpcapi.notes import NotesControllerAPI, NotesHostAPI

from nova0.host.features.desired_state import DesiredState
from nova0.host.features.feature import Feature, HostContext
from nova0.host.features.specs import FeatureSpec
from nova0.system import programs
from nova0.system.daemons import Daemon, wait_until

FILE = "notes.json"
START_TIMEOUT_S = 30.0


class Notes(Feature, NotesHostAPI):
    def __init__(self, spec: FeatureSpec, context: HostContext) -> None:
        super().__init__(spec, context)
        self._file, self.daemon = context.state_dir / FILE, daemon_of(context.state_dir)
        self.ids = DesiredState(self.bus, self._file, list[str])

    def notes_changed(self) -> None:
        self.refresh_soon()

    def synchronize(self) -> None:
        try:
            self.ids.accept(self.bus.stub(NotesControllerAPI).note_ids())
        finally:
            self._apply()  # Without the controller, the saved list applies.

    def _apply(self) -> None:
        if not self.ids.value:
            self.daemon.stop()
        elif not self.daemon.pids():
            programs.run(["setsid", "--fork", "tail", "--follow=name", str(self._file)])
            if not wait_until(self.daemon.pids, START_TIMEOUT_S):
                raise OSError("tail did not start")


def daemon_of(state_dir: Path) -> Daemon:
    return Daemon(lambda process: process.arguments == ["tail", "--follow=name", str(state_dir / FILE)])


def remove_all(state_dir: Path) -> list[str]:
    was_running = (daemon := daemon_of(state_dir)).pids()
    daemon.stop()
    return ["notes daemon"] if was_running else []
