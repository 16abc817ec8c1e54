from nova0.rpcapi.notes import NotesControllerAPI, NotesHostAPI

from tests.contract.host_example import HostExample


class Example(HostExample, NotesControllerAPI):
    def note_ids(self):
        return ["one"] if self.answer() else []

    def notify(self, bus):
        bus.stub(NotesHostAPI).notes_changed()

    def is_applied(self, feature):
        return bool(self.pids(feature))

    def pids(self, feature):
        return feature.daemon.pids()
