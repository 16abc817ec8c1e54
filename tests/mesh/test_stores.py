"""A store put back from an older copy, and a second store of the same cluster: nothing is destroyed on their word."""

from __future__ import annotations

import json

import gevent
import msgspec
import pytest
from cluster import Cluster
from contract import GONE

from nova0.mesh.bus import Status
from nova0.mesh.errors import StoreMismatch
from nova0.mesh.node import Node
from nova0.mesh.surface import CONTROLLER, MEMBER, Surface, call
from nova0.mesh.trust import identity, keys
from nova0.mesh.trust.certificate import FORMAT, sign
from nova0.mesh.trust.stores import KIND, Adoption, StoreClaim, Stores
from tests.waiting import wait_until


class GuestsAPI(Surface):
    topic = "guests"
    served_by = MEMBER

    @call(allow=CONTROLLER, destructive=True)
    def remove(self, name: str) -> str: ...

    @call(allow=CONTROLLER)
    def make(self, name: str) -> str: ...

    @call(allow=CONTROLLER, repeatable=True)
    def listed(self) -> list[str]: ...


class GuestsAgent(GuestsAPI):
    def __init__(self):
        self.names = ["old"]

    def remove(self, name):
        self.names.remove(name)
        return name

    def make(self, name):
        self.names.append(name)
        return name

    def listed(self):
        return self.names


def linked(peer):
    return peer.link is not None and peer.link.up


class Lab(Cluster):
    """A controller whose store is two fields, and one host."""

    def __init__(self, folder):
        super().__init__(folder)
        self.mark = 100
        self.main = self.bus("lab0", "controller", ("controller",), **self.store("the-store"))
        self.main.start()
        self.agent = GuestsAgent()
        self.host = self.hosting()

    def store(self, name):
        return {"store_id": name, "commit_mark": lambda: self.mark}

    def hosting(self):
        host = self.bus("lab1")
        host.serve(self.agent)
        host.start()
        self.met(host)
        return host

    def met(self, host=None):
        """Both have said hello: the controller has heard whether it is doubted."""
        for node, other in ((self.main, "lab1/host"), (host or self.host, "lab0/controller")):
            peers = node.roster.peers
            wait_until(lambda p=peers, o=other: o in p and p[o].status is Status.UP and linked(p[o]), "they met")

    def restart_main(self, mark, store="the-store"):
        self.main.stop()
        self.nodes.remove(self.main)
        self.mark = mark
        self.main = Node(self.settings("lab0", "controller", ("controller",), **self.store(store)))
        self.nodes.append(self.main)
        self.controller = self.main.settings
        self.main.start()
        self.met()

    def restart_host(self):
        self.host.stop()
        self.nodes.remove(self.host)
        self.host = self.hosting()

    @property
    def guests(self):
        return self.main.stub(GuestsAPI, "lab1")


@pytest.fixture
def lab(tmp_path):
    made = Lab(tmp_path)
    yield made
    made.close()


def remembered(lab):
    return lab.host.stores._memory


@pytest.mark.design("R1", "R2")
def test_a_store_put_back_from_an_older_copy_destroys_nothing_until_it_is_adopted(lab):
    lab.mark = 150  # grows while linked: the heartbeats say so
    wait_until(lambda: remembered(lab).mark == 150, "the host has heard how far the store is")
    lab.restart_main(mark=120)
    with pytest.raises(StoreMismatch, match="`nova0 store accept` on lab0"):
        lab.guests.remove("old")
    assert lab.guests.listed() == ["old"] and lab.guests.make("new") == "new"
    detail = next(m.detail for m in lab.main.members() if m.node == "lab1/host")
    assert "150" in detail and "120" in detail and "nova0 store accept" in detail
    told = lab.main.store_adoption.adopt()
    assert (told["epoch"], told["taken"], told["missing"]) == (1, ["lab1/host"], {})
    assert lab.guests.remove("old") == "old"
    assert next(m.detail for m in lab.main.members() if m.node == "lab1/host") == ""


@pytest.mark.design("R3")
def test_a_doubt_outlives_restarts_of_both_and_the_growth_of_the_old_copy(lab):
    lab.restart_main(mark=60)
    lab.restart_main(mark=500)  # the old copy has been written to since
    lab.restart_host()
    with pytest.raises(StoreMismatch):
        lab.guests.remove("old")
    lab.main.store_adoption.adopt()
    lab.restart_host()
    lab.restart_main(mark=501)
    assert lab.guests.remove("old") == "old"


@pytest.mark.design("R1")
def test_another_store_of_the_same_cluster_is_refused_and_the_right_one_is_still_served(lab):
    lab.restart_main(mark=1000, store="another")
    with pytest.raises(StoreMismatch, match=r"a different database \(the-stor"):
        lab.guests.remove("old")
    lab.restart_main(mark=101)
    assert lab.guests.remove("old") == "old"


@pytest.mark.design("R4")
def test_a_host_that_was_away_hears_of_the_adoption_at_its_greeting(lab):
    lab.restart_main(mark=60)
    lab.host.stop()
    wait_until(lambda: lab.main.roster.peers["lab1/host"].status in GONE)
    told = lab.main.store_adoption.adopt()
    assert list(told["missing"]) == ["lab1/host"] and told["taken"] == []
    lab.nodes.remove(lab.host)
    lab.host = lab.hosting()
    assert lab.guests.remove("old") == "old"


@pytest.mark.design("R4")
def test_a_controller_that_lost_its_adoptions_adopts_above_them(lab):
    assert lab.main.store_adoption.adopt()["epoch"] == 1
    assert lab.main.store_adoption.adopt()["epoch"] == 2
    (lab.folder / "lab0" / "adoption").unlink()
    lab.restart_main(mark=60)
    told = lab.main.store_adoption.adopt()
    assert told["epoch"] == 3 and told["taken"] == ["lab1/host"]
    assert lab.guests.remove("old") == "old"


@pytest.mark.design("R2")
def test_a_clean_restart_and_a_greeting_overtaken_by_a_beat_raise_no_doubt(lab):
    lab.mark = 130
    lab.restart_main(mark=130)
    assert lab.guests.remove("old") == "old"
    stores = lab.host.stores
    boot = lab.main.boot
    assert stores.check_claim(StoreClaim("lab0/controller", boot, "the-store", 129)) == ""
    assert remembered(lab).mark == 130


@pytest.mark.design("R5")
def test_an_adoption_nobody_of_the_cluster_signed_changes_nothing(lab, tmp_path):
    lab.restart_main(mark=60)
    stranger = keys.new_signing_key(tmp_path / "stranger")
    host = identity.load(lab.folder / "lab1")

    def claim(cluster, store_id, signer, by):
        record = Adoption(FORMAT, cluster, store_id, 9, keys.public_of(signer))
        return StoreClaim("lab0/controller", lab.main.boot, "the-store", 60, sign(by, KIND, record))

    real = lab.main.identity.signer()
    for forged in (
        claim(host.cluster, "the-store", stranger, stranger),  # no signer of ours
        claim(host.cluster, "the-store", real, stranger),  # says that ours signed it
        claim(host.cluster, "another", real, real),  # of another store
        claim(bytes(32), "the-store", real, real),  # of another cluster
    ):
        assert lab.host.stores.check_claim(forged)
    assert lab.host.stores.epoch == 0
    with pytest.raises(StoreMismatch):
        lab.guests.remove("old")


def test_a_memory_is_read_back_as_it_was_written(lab):
    stores = Stores(lab.host.identity, "host")
    assert msgspec.to_builtins(stores._memory) == msgspec.to_builtins(remembered(lab))
    assert json.dumps(msgspec.to_builtins(stores._memory)).count("the-store") == 1


@pytest.mark.design("R5")
def test_only_root_and_the_nodes_own_user_give_orders(lab):
    from nova0.mesh.local.socket import Client

    def says(uid):
        answers = []
        Client(lab.main, uid, 1, lambda tell: None, answers.append).answer({"method": "adopt"})
        return msgspec.msgpack.decode(msgspec.msgpack.encode(answers[0]))

    assert "use sudo" in says(4711)["error"]["message"]
    assert says(0)["result"]["epoch"] == 1
    gevent.sleep(0)


def test_agents_of_the_local_socket_answer_only_root_and_the_nodes_own_user(lab):
    from nova0.agents.capture import CaptureAgent
    from nova0.agents.recovery import RecoveryAgent

    from nova0.mesh.local.socket import Client

    agents, answers = [CaptureAgent({}, None, None), RecoveryAgent(None)], []
    for agent in agents:
        lab.main.serve_locally(agent)
        assert agent.topic not in lab.main.members()[0].topics
        for name in agent.methods():
            Client(lab.main, 4711, 1, lambda tell: None, answers.append, agents).answer(
                {"method": f"{agent.topic}.{name}"}
            )
            assert "use sudo" in answers.pop()["error"]["message"]
