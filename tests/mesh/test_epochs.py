"""Members obey only the controller with the highest epoch."""

import pytest
from cluster import Cluster

from nova0.mesh.errors import Unreachable
from nova0.mesh.surface import CONTROLLER, HOST, MEMBER, Surface, call
from tests.waiting import wait_until


class CounterAPI(Surface):
    topic = "counter"
    served_by = MEMBER

    @call(allow=CONTROLLER, destructive=True)
    def increment(self) -> int: ...


class Counter(CounterAPI):
    count = 0

    def increment(self):
        self.count += 1
        return self.count


class NameAPI(Surface):
    topic = "name"
    served_by = MEMBER  # A topic of controllers would appear in their certificates in other test files too.

    @call(allow=HOST, repeatable=True)
    def name(self) -> str: ...


class Name(NameAPI):
    def __init__(self, name):
        self._name = name

    def name(self):
        return self._name


class Lab(Cluster):
    def __init__(self, folder):
        super().__init__(folder)
        self.old, self.new = (self.bus(name, "controller", ("controller",)) for name in ("old", "new"))
        for node in (self.old, self.new):
            node.serve(Name(node.host))
            node.start()
        self.counter = Counter()
        self.start_host()
        self.take_over(self.old, 1, mark=10)

    def start_host(self):
        self.host = self.bus("lab1")
        self.host.serve(self.counter)
        self.host.start()
        peers = self.host.roster.peers
        wait_until(lambda: all((one := peers.get(node.node)) and one.link and one.link.up for node in self.nodes[:2]))
        for node in (self.old, self.new):
            wait_until(lambda node=node: any(one.host == "lab1" and one.status == "up" for one in node.members()))

    def take_over(self, node, epoch, mark):
        node.lead("store", lambda: mark, epoch)
        wait_until(lambda: self.host.stores.epochs.term.epoch == epoch, "the host knows the epoch")


@pytest.fixture
def lab(tmp_path):
    made = Lab(tmp_path)
    yield made
    made.close()


@pytest.mark.design("LE1")
def test_a_replaced_leader_is_refused_also_after_a_restart_of_the_host(lab):
    assert lab.old.stub(CounterAPI, "lab1").increment() == 1
    lab.take_over(lab.new, 2, mark=20)
    for _ in range(2):
        with pytest.raises(Unreachable, match="new has taken over in epoch 2"):
            lab.old.stub(CounterAPI, "lab1").increment()
        assert {lab.host.stub(NameAPI).name() for _ in range(20)} == {"new"}
        assert not lab.host.store_mismatch()
        lab.new.stub(CounterAPI, "lab1").increment()
        lab.host.stop()
        lab.start_host()
    assert lab.counter.count == 3


@pytest.mark.design("LE2")
def test_a_new_leader_gets_the_outcome_of_its_predecessors_request(lab):
    assert lab.old.stub(CounterAPI, "lab1", request_id="step-1").increment() == 1
    lab.take_over(lab.new, 2, mark=20)
    assert lab.new.stub(CounterAPI, "lab1", request_id="step-1").increment() == 1
    lab.new.acknowledge(["step-1"])
    wait_until(lambda: ("leader", "step-1") not in lab.host.call_server.journal, "the record is dropped")


@pytest.mark.design("LE3")
def test_accepting_a_database_overrides_its_lower_epoch(lab):
    lab.take_over(lab.new, 2, mark=20)
    assert "lab1/host" in lab.old.store_adoption.adopt()["taken"]
    assert lab.old.stub(CounterAPI, "lab1").increment() == 1


def test_a_controller_that_no_longer_serves_a_topic_counts_as_unreachable(lab):
    """A leader can restart as a follower while a call to it is on its way."""
    for node in (lab.old, lab.new):
        node.call_server.dispatcher.agents.pop(NameAPI.topic)
        node.call_server.dispatcher._methods.pop((NameAPI.topic, "name"))
    with pytest.raises(Unreachable, match="no agent serves 'name'"):
        lab.host.stub(NameAPI).name()
