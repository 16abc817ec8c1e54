"""Describes how the controller gives one resource to a host feature. README.md lists what the suite verifies."""

from tests.unit.host.lab import FakeConductor


class HostExample(FakeConductor):
    """A subclass implements the feature's calls. Its answers contain one resource while `answer()` is true."""

    is_saved = True  # Whether a simulated host keeps the resource through a restart without the controller.
    is_wanted, calls = False, 0

    def answer(self):
        self.calls += 1
        self.before_answer()
        return self.is_wanted

    def notify(self, bus):
        """Cast the notification that follows a change."""
        raise NotImplementedError

    def is_applied(self, feature):
        raise NotImplementedError

    def pids(self, feature):
        """Return the daemons that run even on a simulated host."""
        return []
