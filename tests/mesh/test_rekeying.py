"""A machine changes its key while calls run: none fails, none runs twice, and the old key is out."""

from __future__ import annotations

import gevent
import msgspec
import pytest
from cluster import Cluster
from contract import PaintAgent, PaintAPI
from gevent.event import Event

from nova0.mesh.bus import Status
from nova0.mesh.cluster.machine_key_rotation import RETIRING, WANTED
from nova0.mesh.errors import Evicted, JoinRefused, StreamBroken, Unreachable
from nova0.mesh.local_client import connect
from nova0.mesh.node import Node
from nova0.mesh.trust import identity, keys
from nova0.mesh.trust.certificate import Chain, issue
from tests.waiting import wait_until


@pytest.fixture
def lab(tmp_path):
    cluster = Cluster(tmp_path)
    cluster.main = cluster.bus("lab0", "controller", ("controller",))
    cluster.main.serve(PaintAgent(cluster.main))
    cluster.main.start()
    yield cluster
    cluster.close()


def host(lab, name="lab1", **more):
    node = lab.bus(name, **more)
    node.agent = PaintAgent(node)
    node.serve(node.agent)
    node.start()
    return node


def all_up(*nodes):
    def seen():
        return all({m.node for m in n.members() if m.status is Status.UP} >= {o.node for o in nodes} for n in nodes)

    wait_until(seen, "all see each other")


class DelegatedCalls:
    """Asks again and again while it is open; each label once."""

    def __init__(self, node, at):
        self.node, self.at, self.answers, self.errors = node, at, [], []
        self.open = True
        self.workers = [gevent.spawn(self.ask, n) for n in range(4)]

    def ask(self, worker):
        turn = 0
        while self.open:
            turn += 1
            try:
                paint = self.node.stub(PaintAPI, self.at)
                if self.node.this.is_controller:
                    self.answers.append(paint.count(f"{worker}-{turn}"))
                else:
                    self.answers.append(paint.add(turn, 1 - turn))
            except Exception as error:
                self.errors.append(error)
            gevent.sleep(0.005)

    def end(self):
        before = len(self.answers)
        wait_until(lambda: len(self.answers) > before + 10, "calls go on")
        self.open = False
        gevent.joinall(self.workers)
        assert not self.errors, self.errors[:3]
        assert set(self.answers) == {1}, "no label ran twice"


def key_of(node, name):
    """None for a while where a slow machine hears that the old key is out before it hears of the new one."""
    peer = node.roster.peers.get(name)
    return peer and peer.info.key


@pytest.mark.design("Y1", "Y2")
def test_a_host_changes_its_key_and_no_call_to_it_or_from_it_fails_or_runs_twice(lab):
    one, two = host(lab), host(lab, "lab2")
    all_up(lab.main, one, two)
    before = one.identity.certificate
    to, across = DelegatedCalls(lab.main, "lab1"), DelegatedCalls(two, "lab2")
    done = one.key_rotation.order()
    to.end()
    across.end()
    assert done["retired"] and done["serial"] == before.serial + 1 == one.identity.certificate.serial
    assert one.identity.pair.public == one.info().key != before.key
    assert identity.load(lab.folder / "lab1").certificate == one.identity.certificate
    for node in (lab.main, two):
        wait_until(lambda n=node: n.roster.tombstones.is_out(before.key), "the old key is out everywhere")
        assert not node.roster.admits(before.key)
        wait_until(lambda n=node: key_of(n, "lab1/host") == one.identity.pair.public, "the new one is known")
    all_up(lab.main, one, two)
    assert (
        one.identity.certificate.node_id == before.node_id
        and one.identity.certificate.agent_signer == before.agent_signer
    )
    assert not (lab.folder / "lab1" / RETIRING).exists() and not (lab.folder / "lab1" / identity.NEXT_KEY).exists()


@pytest.mark.design("ST9")
def test_a_stream_that_was_opened_with_the_old_key_ends_for_its_opener_too(lab):
    one = host(lab)
    all_up(lab.main, one)
    stream = one.open_stream(lab.main.offer_stream("pipe", list, peer="lab1"))
    assert one.key_rotation.order()["retired"]
    with gevent.Timeout(30), pytest.raises(StreamBroken):
        stream.recv()


@pytest.mark.design("Y1")
def test_a_controller_changes_its_key_and_certifies_it_itself(lab):
    one = host(lab)
    all_up(lab.main, one)
    before = lab.main.identity.pair.public
    calls = DelegatedCalls(lab.main, "lab1")
    assert lab.main.key_rotation.order()["retired"]
    calls.end()
    wait_until(lambda: one.roster.tombstones.is_out(before))
    all_up(lab.main, one)
    all_up(lab.main, host(lab, "lab3"))  # joins with a token minted after it
    assert lab.main.stub(PaintAPI, "lab3").where() == "lab3"


@pytest.mark.design("Y3")
def test_all_processes_of_the_machine_change_together(lab):
    one = host(lab)
    other = host(lab, process="second")
    away = lab.settings("lab1", "third")
    all_up(lab.main, one, other)
    calls = DelegatedCalls(lab.main, "lab1")
    assert one.key_rotation.order()["retired"]
    calls.end()
    assert (
        other.identity.pair.public == one.identity.pair.public
        and other.identity.certificate == one.identity.certificate
    )
    third = Node(away)  # was not running meanwhile
    lab.nodes.append(third)
    third.start()
    all_up(lab.main, one, other, third)
    assert not other.out and not one.out


@pytest.mark.design("Y3")
def test_the_old_key_is_not_revoked_before_a_slow_process_has_announced_the_new_one(lab, monkeypatch):
    one, slow = host(lab), host(lab, process="second")
    all_up(lab.main, one, slow)
    peer = lab.main.roster.peers[slow.node]
    lab.main.call_client.ask_node(peer, "cards")
    follow, retire, asked = slow.key_rotation.follow, lab.main.key_rotation.retire, Event()
    monkeypatch.setattr(one.key_rotation, "_behind", lambda key: False)  # It has not discovered the other process yet.
    monkeypatch.setattr(slow.key_rotation, "follow", lambda: (asked.wait(), gevent.sleep(0.3), follow()))
    monkeypatch.setattr(lab.main.key_rotation, "retire", lambda *args: (asked.set(), retire(*args))[1])
    assert one.key_rotation.order()["retired"]
    assert lab.main.roster.peers.get(slow.node) is peer and peer.info.key == one.identity.pair.public


@pytest.mark.design("Y1", "Y3")
def test_the_order_reaches_a_real_process_by_its_local_socket(lab):
    settings = lab.member("lab1")
    settings.socket_path = str(lab.folder / "host.sock")
    beside = lab.settings("lab1", "beside")
    started = [lab.process(settings).ready(), lab.process(beside).ready()]
    wait_until(lambda: sum(m.status is Status.UP for m in lab.main.members()) == 3)
    calls = DelegatedCalls(lab.main, "lab1")
    with connect(settings.socket_path) as client:
        done = client.ask("rekey", 60.0)
        calls.end()
        assert client.members()[0]["status"] == "up"
    assert done["retired"], [process.log() for process in started]
    for name in ("lab1/host", "lab1/beside"):
        wait_until(lambda n=name: lab.main.roster.peers[n].info.key.hex() == done["key"], f"{name} has changed")
        wait_until(lambda n=name: lab.main.roster.peers[n].status is Status.UP, f"{name} is up")


@pytest.mark.design("Y4")
@pytest.mark.parametrize("step", ["before the certificate", "between the two files"])
def test_a_crash_leaves_the_old_key_or_the_new_one(lab, step, monkeypatch):
    one = host(lab)
    all_up(lab.main, one)
    old = one.identity.pair.public

    def crash(*args):
        raise KeyboardInterrupt

    monkeypatch.setattr(identity, "switch" if step.startswith("before") else "_finish_switch", crash)
    with pytest.raises(KeyboardInterrupt):
        one.key_rotation.order()
    one.stop()
    lab.nodes.remove(one)
    monkeypatch.undo()
    again = host(lab)
    all_up(lab.main, again)
    assert (again.identity.pair.public == old) == step.startswith("before")
    if again.identity.pair.public != old:
        wait_until(lambda: lab.main.roster.tombstones.is_out(old), "what was left to do is done")
    assert lab.main.stub(PaintAPI, "lab1").where() == "lab1"


@pytest.mark.design("Y4")
def test_an_order_to_a_machine_that_is_off_is_carried_out_at_its_start(lab):
    one = host(lab)
    all_up(lab.main, one)
    old = one.identity.pair.public
    one.stop()
    lab.nodes.remove(one)
    (lab.folder / "lab1" / WANTED).touch()
    again = host(lab)
    wait_until(lambda: lab.main.roster.tombstones.is_out(old))
    wait_until(lambda: not (lab.folder / "lab1" / WANTED).exists())
    all_up(lab.main, again)


@pytest.mark.design("Y2")
def test_a_copy_that_still_has_the_old_key_is_cut_and_stays_out(lab):
    """threat: stolen certificate and key; a cloned machine."""
    import shutil

    one = host(lab)
    all_up(lab.main, one)
    shutil.copytree(lab.folder / "lab1", lab.folder / "copy", ignore=shutil.ignore_patterns("*.sock"))
    assert one.key_rotation.order()["retired"]
    settings = lab.settings("lab1")
    settings.state_dir = str(lab.folder / "copy")
    copy = Node(settings)
    lab.nodes.append(copy)
    copy.start()
    wait_until(lambda: copy.out, "the copy hears that its key is out")
    assert "changed its key" in copy.out
    with pytest.raises((Unreachable, Evicted)):
        copy.stub(PaintAPI, "lab0").where()
    all_up(lab.main, one)


def test_a_process_that_read_the_old_key_before_it_starts_goes_on_with_the_new_one(lab):
    one, late = host(lab), lab.bus("lab1", "late")
    all_up(lab.main, one)
    assert one.key_rotation.order()["retired"]
    assert late.identity.pair.public != one.identity.pair.public
    late.start()
    all_up(lab.main, one, late)
    assert late.identity.pair.public == one.identity.pair.public and not late.out


@pytest.mark.design("Y5")
def test_nobody_gets_or_puts_out_the_key_of_another(lab):
    """threat: a member has another's key certified for itself, or retires it."""
    one, two = host(lab), host(lab, "lab2")
    all_up(lab.main, one, two)
    main = two.roster.peers["lab0/controller"]
    with pytest.raises(JoinRefused, match="in use"):
        two.call_client.ask_node(main, "recertify", key=one.identity.pair.public)
    with pytest.raises(JoinRefused, match="not an earlier certificate"):
        two.call_client.ask_node(main, "retire", old=one.identity.chain.certificate)
    with pytest.raises(JoinRefused, match="not an earlier certificate"):
        two.call_client.ask_node(main, "retire", old=two.identity.chain.certificate)
    mine = two.identity.certificate
    forger = keys.new_signing_key(lab.folder / "forger")
    key = one.identity.pair.public
    forged = issue(forger, mine.cluster, mine.host, mine.roles, key, serial=0, node_id=mine.node_id)
    with pytest.raises(JoinRefused):
        two.call_client.ask_node(main, "retire", old=forged)
    info = msgspec.structs.replace(two.info(), node="lab1/host", key=one.identity.pair.public)
    with pytest.raises(JoinRefused):
        two.call_client.ask_node(main, "moved", chain=one.identity.chain, card=info)
    with pytest.raises(JoinRefused):
        two.call_client.ask_node(main, "moved", chain=Chain(forged, mine_signers(two)), card=two.info())
    assert not lab.main.roster.tombstones.is_out(one.identity.pair.public)
    all_up(lab.main, one, two)


def mine_signers(node):
    return node.identity.chain.signers


@pytest.mark.design("Y1")
def test_without_a_controller_the_order_says_so_and_changes_nothing(lab):
    one = host(lab)
    all_up(lab.main, one)
    old = one.identity.pair.public
    lab.main.stop()
    wait_until(lambda: one.roster.peers["lab0/controller"].status is not Status.UP)
    with pytest.raises(Unreachable, match="no controller is up"):
        one.key_rotation.order()
    assert one.identity.pair.public == old == identity.load(lab.folder / "lab1").certificate.key


@pytest.mark.design("Y1")
def test_a_port_that_was_asked_for_is_kept(lab):
    import socket

    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    one = host(lab, door_port=port)
    all_up(lab.main, one)
    assert one.key_rotation.order()["retired"]
    assert one.info().door_port == port
    assert lab.main.stub(PaintAPI, "lab1").where() == "lab1"  # a controller dials a host when it has to ask it
    lab.main.roster.peers["lab1/host"].link._broken("cut by the test", False)
    wait_until(lambda: lab.main.roster.peers["lab1/host"].link.up)
    assert lab.main.stub(PaintAPI, "lab1").where() == "lab1"
