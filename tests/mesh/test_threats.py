"""tests/threats.md lists the attacks and what stops each; here is that every row names tests that exist, and those
tests that stand nowhere else: wire-tapping, replays, forged heartbeats, stolen answers, floods."""

from __future__ import annotations

import ast
import functools
import re
import socket
import subprocess
import sys
import time
from pathlib import Path

import gevent
import msgspec
import pytest
import zmq
from cluster import Cluster
from contract import Box, PaintAgent, PaintAPI
from relay import Relay

from nova0.mesh import wire
from nova0.mesh.bus import Status
from nova0.mesh.errors import MeshError
from nova0.mesh.transport import door
from nova0.mesh.transport.door import AskCert, AskHello, DoorClient
from nova0.mesh.transport.zap import dial_curve
from nova0.mesh.trust import keys
from nova0.mesh.wire import GOSSIP
from tests.waiting import wait_until

REPO = Path(__file__).resolve().parents[2]


def rows():
    """attack -> ids of the tests in the last column of the table."""
    text = (REPO / "tests/threats.md").read_text()
    found = {}
    for line in text.splitlines():
        cells = [cell.strip() for cell in line.strip().strip("|").split("|")]
        if line.startswith("| ") and len(cells) == 3 and "`" in cells[2]:
            found[cells[0]] = re.findall(r"`([\w/]+\.py::\w+)`", cells[2])
    return found


@pytest.mark.parametrize("attack", sorted(rows()))
def test_the_tests_a_row_names_exist(attack):
    named = rows()[attack]
    assert named, "a row without a test"
    for name in named:
        path, _, function = name.partition("::")
        assert function in functions(REPO / "tests" / path), name


@functools.cache
def functions(path):
    return {node.name for node in ast.walk(ast.parse(path.read_text())) if isinstance(node, ast.FunctionDef)}


@pytest.fixture
def lab(tmp_path):
    cluster = Cluster(tmp_path, handshake_s=1.0)
    cluster.main = cluster.bus("lab0", "controller", ("controller",))
    cluster.agent = PaintAgent(cluster.main)
    cluster.main.serve(cluster.agent)
    cluster.main.start()
    cluster.context = zmq.Context()
    yield cluster
    cluster.context.destroy(0)
    cluster.close()


def up(node, host):
    return any(m.host == host and m.status == Status.UP for m in node.members())


def dialled(lab, pair, port, key, kind=zmq.DEALER):
    made = lab.context.socket(kind)
    dial_curve(made, pair, key)
    made.setsockopt(zmq.LINGER, 0)
    made.connect(f"tcp://127.0.0.1:{port}")
    return made


def asked(raw, *messages, timeout_s=10.0):
    """Send; the messages of the next frame that comes, [] where none does."""
    if messages:
        raw.send(wire.encode(list(messages)))
    end = time.monotonic() + timeout_s
    while time.monotonic() < end:
        if raw.poll(0):
            return wire.read_frame(raw.recv())
        gevent.sleep(0.02)
    return []


def connected(lab, pair, host, target):
    """A connection of that member made by hand: let in at the door, dialled, in session."""
    info = target.info()
    mine = msgspec.structs.replace(host.info(), node=f"{host.host}/byhand", boot=1)
    with DoorClient(lab.context, pair, "127.0.0.1", info.door_port, info.key, 5) as knock:
        knock.ask(AskHello(host.chain(), mine))
    raw = dialled(lab, pair, info.rpc_port, info.key)
    found = asked(raw, msgspec.structs.replace(host.handshake.hello(), info=mine))
    while not any(isinstance(message, wire.Welcome) for message in found):
        assert found, "no welcome"
        found = asked(raw)
    return raw


@pytest.fixture
def tapped(lab):
    """lab1 reaches lab0's RPC socket only through a relay."""
    relay = Relay(("127.0.0.1", lab.main.info().rpc_port))
    real = lab.main.info
    lab.main.this.info = lambda: msgspec.structs.replace(real(), rpc_port=relay.port)
    lab.host = lab.bus("lab1")
    lab.host.start()
    wait_until(lambda: up(lab.host, "lab0"), "they know each other")
    yield relay
    relay.close()


def test_who_listens_between_two_nodes_reads_nothing(lab, tapped):
    word = "the-colour-of-the-cabinet"
    assert lab.host.stub(PaintAPI, "lab0").echo(Box(word)).name == word
    assert len(tapped.seen) > 500
    for readable in (word, "paint", "echo", "lab0", "lab1", lab.main.cluster_id):
        assert readable.encode() not in tapped.seen, readable


def test_one_bit_altered_on_the_way_breaks_the_link_and_no_more(lab, tapped):
    before = len(tapped.streams)
    tapped.alter = 1
    for number in range(20):
        assert lab.host.stub(PaintAPI, "lab0").echo(Box(f"box {number}")).name == f"box {number}"
    assert tapped.alter == 0
    wait_until(lambda: len(tapped.streams) > before, "it is dialled anew")
    assert lab.agent.counts == {}


def test_what_was_recorded_does_nothing_when_it_is_played_again(lab, tapped):
    stub = lab.host.stub(PaintAPI, "lab0", request_id="once")
    assert stub.add(1, 2) == 3
    lab.agent.add = lambda a, b=10: pytest.fail("executed again")
    wait_until(lambda: b"READY" in bytes(tapped.streams[-1][1]), "the handshake was recorded")
    heard = lab.main.roster.peers["lab1/host"].heard_at
    for there, _ in list(tapped.streams):
        with socket.create_connection(("127.0.0.1", lab.main.this.ports[0])) as again:
            again.sendall(bytes(there))
            again.settimeout(0.1)
            ended = gevent.Timeout(10, False)
            with ended:  # it is turned away in the handshake; nothing but the handshake of ZMTP comes back
                got = b""
                while True:
                    try:
                        part = again.recv(65536)
                    except TimeoutError:
                        continue
                    if not part:
                        break
                    got += part
            assert b"READY" not in got
    assert heard is not None and stub is not None
    assert up(lab.main, "lab1") and stub.add(1, 2) == 3  # answered from the record


def test_nothing_is_answered_before_the_greeting(lab):
    """A member's key alone is not enough: the connection must have said who it is."""
    host = lab.bus("lab1")
    info = lab.main.info()
    raw = dialled(lab, host.identity.pair, info.rpc_port, info.key)
    body = wire.Raw(msgspec.msgpack.encode({"label": "x"}))
    found = asked(raw, wire.Call(1, "r", "paint", "count", body, 5000), wire.Ping(1))
    assert [type(message) for message in found] == [wire.Refused]
    assert lab.agent.counts == {}


def test_a_frame_larger_than_allowed_cuts_the_member_that_sends_it(lab):
    host = lab.bus("lab1")
    host.start()
    wait_until(lambda: up(lab.main, "lab1"))
    raw = connected(lab, host.identity.pair, host, lab.main)
    watch = raw.get_monitor_socket(zmq.EVENT_DISCONNECTED)
    raw.send(b"\x91" + b"x" * (wire.MAX_FRAME_BYTES + 1))
    wait_until(lambda: watch.poll(0), "it is cut")
    raw.disable_monitor()
    assert host.stub(PaintAPI, "lab0").echo(Box("still there")).name == "still there"


def test_a_member_cannot_beat_or_leave_in_anothers_name(lab):
    """lab2 publishes heartbeats and goodbyes in lab1's name, at the controller's inbox and to those who subscribe to
    it."""
    one, two, three = (lab.bus(name) for name in ("lab1", "lab2", "lab3"))
    for node in (one, two, three):
        node.start()
    for node in (lab.main, one, two, three):
        wait_until(lambda node=node: all(up(node, f"lab{n}") for n in range(4) if node.host != f"lab{n}"))
    heartbeats = {node.node: [] for node in (lab.main, three)}
    for node in (lab.main, three):
        real = node.signals.gossip
        node.signals.gossip = lambda peer, signal, node=node, real=real: (
            heartbeats[node.node].append((peer.node, getattr(signal, "number", 0))), real(peer, signal)
        )  # fmt: skip

    def own(number):
        two.pubsub.publisher.publish(GOSSIP, wire.Heartbeat("lab2/host", two.boot, number, 0, 77))
        return all(("lab2/host", number) in heard for heard in heartbeats.values())

    wait_until(lambda: own(900), "they listen to lab2")
    for number in range(1000, 1005):
        two.pubsub.publisher.publish(GOSSIP, wire.Heartbeat("lab1/host", one.boot, number, 0, 99))
        two.pubsub.publisher.publish(GOSSIP, wire.Leaving("lab1/host", one.boot))
        said = [wire.Cast("colour", wire.Raw(b"\x80"))]
        two.pubsub.publisher.publish("paint", wire.Casts("lab1/host", one.boot, number, said))
    wait_until(lambda: own(2000), "what came before this was heard, too")
    for node in (lab.main, three):
        seen = node.roster.peers["lab1/host"]
        assert seen.load != 99 and seen.heartbeat < 1000 and seen.status is Status.UP
    assert lab.agent.colours == []


@pytest.mark.design("F7")
def test_hearsay_with_a_higher_start_number_does_not_displace_the_real_one(lab):
    """A forged record that comes first, with the attacker's key and a start number above the real one."""
    thief, host = keys.CurvePair(zmq.curve_keypair()[1]), lab.bus("lab1")
    forged = wire.NodeInfo("lab1/host", ("controller",), (), "127.0.0.1", 1, 1, 1, 0, thief.public, "0", 2**40)
    assert lab.main.roster.hint(forged) is not None
    host.start()
    wait_until(lambda: up(lab.main, "lab1"))
    peer = lab.main.roster.peers["lab1/host"]
    assert peer.info.key == host.identity.pair.public and peer.info.rpc_port == host.info().rpc_port
    assert peer.boot == host.boot and peer.roles == ("host",)


@pytest.mark.design("F7")
def test_a_member_cannot_speak_as_a_node_that_only_hearsay_knows(lab):
    """lab1 forges a record of lab9 with its own key, and casts in that name."""
    host = lab.bus("lab1")
    host.start()
    wait_until(lambda: up(lab.main, "lab1"))
    forged = msgspec.structs.replace(host.info(), node="lab9/host", boot=1)
    assert lab.main.roster.hint(forged) is not None
    heard = []
    lab.main.audience.on_cast.append(lambda topic, method, publisher, body: heard.append(publisher))
    body = wire.Raw(msgspec.msgpack.encode({"name": "red"}))

    def cast():
        host.pubsub.publisher.publish(GOSSIP, wire.Heartbeat("lab9/host", 1, 1, 0, 5))
        said = [wire.Cast("colour", body)]
        host.pubsub.publisher.publish("paint", wire.Casts("lab9/host", 1, len(heard) + 1, said))
        host.stub(PaintAPI).colour("blue")
        return heard

    wait_until(cast, "its own casts are heard")
    assert set(heard) == {"lab1/host"} and not up(lab.main, "lab9")
    assert set(lab.agent.colours) <= {"blue"}


def test_a_member_cannot_answer_for_another_nor_say_goodbye_for_it(lab):
    """lab2 sends answers to every open call of lab1, and a goodbye as lab0; lab1 takes neither."""
    one, two = lab.bus("lab1", roles=("host",)), lab.bus("lab2")
    for node in (one, two):
        node.start()
    agent = PaintAgent(one)
    one.serve(agent)
    wait_until(lambda: up(lab.main, "lab1") and up(one, "lab2") and up(two, "lab1"))
    raw = connected(lab, two.identity.pair, two, one)
    work = gevent.spawn(lab.main.stub(PaintAPI, "lab1").slow, 1.0)
    assert agent.started.wait(20)
    stolen = [wire.Answer(number, wire.Raw(msgspec.msgpack.encode("stolen"))) for number in range(1, 50)]
    back = dialled(lab, two.identity.pair, lab.main.info().rpc_port, lab.main.info().key)
    back.close()
    found = asked(raw, *stolen, wire.Goodbye("lab0/controller", lab.main.boot), wire.Ping(5))
    assert [message.nonce for message in found if isinstance(message, wire.Pong)] == [5]
    at_main = connected(lab, two.identity.pair, two, lab.main)
    assert any(isinstance(message, wire.Pong) for message in asked(at_main, *stolen, wire.Ping(6)))
    assert work.get(timeout=20) == "done"
    assert up(one, "lab0")


def test_a_member_that_knows_anothers_request_id_gets_no_answer_of_its(lab):
    one, two = lab.bus("lab1"), lab.bus("lab2")
    for node in (one, two):
        node.start()
    wait_until(lambda: up(one, "lab0") and up(two, "lab0"))
    ran = []
    lab.agent.add = lambda a, b=10: pytest.fail("not bound yet")
    lab.main.dispatcher._methods["paint", "add"].function = lambda a, b=10: (
        ran.append(lab.main.caller().node) or len(ran)
    )
    assert one.stub(PaintAPI, "lab0", request_id="r").add(1) == 1
    assert two.stub(PaintAPI, "lab0", request_id="r").add(1) == 2
    two.acknowledge(["r"])
    assert one.stub(PaintAPI, "lab0", request_id="r").add(1) == 1
    assert ran == ["lab1/host", "lab2/host"]


def test_a_flood_of_unknown_keys_is_refused_and_members_go_on(lab, caplog):
    host = lab.bus("lab1")
    host.start()
    wait_until(lambda: up(host, "lab0"))
    stub, info = host.stub(PaintAPI, "lab0"), lab.main.info()

    def waits(count):
        found = []
        for number in range(count):
            began = time.monotonic()
            assert stub.echo(Box(str(number))).name == str(number)
            found.append(time.monotonic() - began)
        return sorted(found)

    calm = waits(200)
    words = ["127.0.0.3", str(info.rpc_port), str(info.door_port), info.key.hex()]
    flood = subprocess.Popen(
        [sys.executable, str(Path(__file__).with_name("flood.py")), *words], stdout=subprocess.PIPE, text=True
    )
    try:
        before = lab.main.this.refusals.count
        wait_until(lambda: lab.main.this.refusals.count > before + 200, "the flood is on")
        flooded = waits(200)
        assert len(lab.main.door._monitor._open) <= door.PER_ADDRESS + 1
        with DoorClient(lab.context, host.identity.pair, "127.0.0.1", info.door_port, info.key, 10) as knock:
            assert knock.ask(AskCert()).info.node == "lab0/controller"  # other addresses still get in
        assert set(lab.main.roster._keys) == {lab.main.identity.pair.public, host.identity.pair.public}
    finally:
        flood.kill()
        flood.wait()
        assert flood.stdout is not None
        flood.stdout.close()
    refused = lab.main.this.refusals.count - before
    lines = [r for r in caplog.records if r.name == "nova0.mesh.refused" and "127.0.0.3" in r.getMessage()]
    assert 1 <= len(lines) <= 3, "one line an address, not one a try"
    print(
        f"{refused} refused; p50 {calm[100] * 1e3:.2f} -> {flooded[100] * 1e3:.2f} ms, "
        f"p99 {calm[198] * 1e3:.2f} -> {flooded[198] * 1e3:.2f} ms"
    )


@pytest.mark.design("B15")
def test_one_address_holds_only_so_many_connections_at_the_door(lab):
    info = lab.main.info()
    held = [socket.create_connection(("127.0.0.1", info.door_port)) for _ in range(door.PER_ADDRESS + 40)]
    try:
        wait_until(lambda: lab.main.this.refusals.count > 0, "the cap was reached")
        assert len(lab.main.door._monitor._open) <= door.PER_ADDRESS
    finally:
        for one in held:
            one.close()


def test_the_budget_of_handshakes_is_each_addresses_own(lab):
    """An address that spent its handshakes is refused; another one is not."""
    from nova0.mesh.transport.zap import DOOR

    key = keys.CurvePair(zmq.curve_keypair()[1]).public

    def judged(address):
        return lab.main.zap._judge(b"1.0", DOOR, address, b"CURVE", [key])[0]

    said = [judged("10.0.0.9") for _ in range(400)]
    assert said[0] == b"200" and said[-1] == b"300"
    assert judged("10.0.0.8") == b"200"


def test_an_answer_of_garbage_is_an_error_of_the_mesh(lab):
    """What a member answers may be anything: the caller gets an error of the mesh, never another."""
    one = lab.bus("lab1")
    one.serve(PaintAgent(one))
    one.start()
    wait_until(lambda: up(lab.main, "lab1"))
    lab.main.stub(PaintAPI, "lab1").add(1)
    link = lab.main.roster.peers["lab1/host"].link
    real = link._take
    for error in ({"kind": "Busy", "data": 7}, {"kind": 9, "message": [1]}, {}):

        def take(message, error=error):
            real(wire.Failure(message.id, error) if isinstance(message, wire.Answer) else message)

        link._take = take
        with pytest.raises(MeshError):
            lab.main.stub(PaintAPI, "lab1").add(1)
    link._take = real
    assert lab.main.stub(PaintAPI, "lab1").add(1) == 11
