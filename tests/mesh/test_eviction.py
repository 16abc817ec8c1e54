"""Eviction: a signed tombstone reaches everybody, cuts what is live, and is never taken back."""

from __future__ import annotations

import errno
import logging
import os
import stat

import gevent
import msgspec
import pytest
import zmq
from cluster import Cluster
from contract import PaintAgent, PaintAPI

from nova0.mesh import wire
from nova0.mesh.bus import Status
from nova0.mesh.calls import server
from nova0.mesh.cluster import eviction
from nova0.mesh.errors import CallTimeout, Evicted, JoinRefused, OutcomeUnknown, StreamBroken, Unreachable
from nova0.mesh.membership.joining import join
from nova0.mesh.node import Node
from nova0.mesh.transport.monitor import DialMonitor, LiveConnections
from nova0.mesh.transport.zap import dial_curve
from nova0.mesh.trust import certificate, keys, tombstones
from nova0.mesh.trust.certificate import FOR_GOOD, SignedTombstone, Tombstone, sign
from tests.waiting import wait_until


@pytest.fixture
def lab(tmp_path):
    cluster = Cluster(tmp_path, handshake_s=10)
    cluster.main = cluster.bus("lab0", "controller", ("controller",))
    cluster.main.agent = PaintAgent(cluster.main)
    cluster.main.serve(cluster.main.agent)
    cluster.main.start()
    yield cluster
    cluster.close()


def host(lab, name, **more):
    node = lab.bus(name, **more)
    node.agent = PaintAgent(node)
    node.serve(node.agent)
    node.start()
    return node


def all_up(*nodes):
    def seen():
        return all({m.node for m in n.members() if m.status is Status.UP} >= {o.node for o in nodes} for n in nodes)

    wait_until(seen, "all see each other")


def answers(node, at):
    """Where a call ends up; on a loaded machine a link may be dialled anew meanwhile."""

    def asked():
        try:
            return node.stub(PaintAPI, at).where()
        except (Unreachable, CallTimeout):
            return None

    return wait_until(asked, f"{at} answers")


def tombstone_for(lab, name, **more):
    identity = lab.main.identity
    key, node_id, machine = lab.main.roster.key_of(name)
    node_id = node_id if machine else b""
    values = {"signer": identity.signer(), "cluster": identity.cluster, "node_id": node_id, **more}
    return tombstones.sign_eviction(key=key, name=name, reason="stolen", by="lab0", **values)


def evict(lab, name):
    tombstone = tombstone_for(lab, name)
    lab.main.eviction.evict([tombstone])
    return tombstone


def hiding(node):
    """A member that was taken over: it keeps to itself what it hears of tombstones, also of its own."""
    node.signals.tombstones_shown = node.signals.tombstones_first = lambda *_: None


@pytest.mark.design("E1", "E3", "E6")
def test_an_evicted_host_is_out_everywhere_and_says_why(lab, caplog):
    others = [host(lab, "lab1"), host(lab, "lab3")]
    away = host(lab, "lab2")
    all_up(lab.main, away, *others)
    evict(lab, "lab2")
    wait_until(lambda: away.out and all(len(n.roster.tombstones) == 1 for n in others), "all have heard")
    for node in (lab.main, *others):
        shown = next(m for m in node.members() if m.host == "lab2")
        assert shown.status is Status.LEFT and "evicted from the cluster by lab0: stolen" in shown.detail
        with pytest.raises(Unreachable, match="evicted"):
            node.stub(PaintAPI, "lab2").where()
    with pytest.raises(Unreachable, match="nova0 join"):
        away.stub(PaintAPI, "lab1").where()
    assert answers(others[0], "lab3") == "lab3"
    assert any(r.levelno == logging.ERROR and "lab2 was evicted" in r.getMessage() for r in caplog.records)
    for name in ("lab0", "lab1", "lab2", "lab3"):
        (path,) = (lab.folder / name / "tombstones").glob("[0-9a-f]*")
        assert stat.S_IMODE(os.stat(path).st_mode) == 0o644


@pytest.mark.design("E2")
def test_tombstones_outlive_restarts_and_the_name_is_free_for_a_new_key(lab):
    away = host(lab, "lab2")
    all_up(lab.main, away)
    evict(lab, "lab2")
    wait_until(lambda: away.out)
    away.stop()
    with pytest.raises(Evicted, match="nova0 join -"):
        Node(away.settings)
    lab.main.stop()
    again = Node(lab.controller)
    lab.nodes.append(again)
    again.start()
    assert len(again.roster.tombstones) == 1
    assert [m.status for m in again.members() if m.host == "lab2"] == [Status.LEFT]
    lab.main = again
    back = lab.settings("lab2")
    join(back, lab.token())  # as on that machine itself: its old key is moved aside
    node = Node(back)
    lab.nodes.append(node)
    node.start()
    assert node.identity.pair.public != away.identity.pair.public
    assert len(list(lab.folder.glob("lab2/put-out-*/node.key"))) == 1
    wait_until(lambda: [m.status for m in again.members() if m.host == "lab2"] == [Status.UP], "it is back")


@pytest.mark.design("E4")
def test_threat_an_evicted_node_is_not_served_on_its_live_link_and_the_link_is_cut(lab, monkeypatch):
    """threat: evicted node with a live link (DEALER). First the cut is held back, so that the check of each
    message is seen to hold by itself."""
    rogue, other = host(lab, "lab2"), host(lab, "lab1")
    all_up(lab.main, rogue, other)
    hiding(rogue)
    assert answers(rogue, "lab0") == "lab0" == answers(other, "lab0")
    cut, shut = set(), LiveConnections.cut
    # the rogue may cut whom it likes
    mine = (lab.main.call_server._live_connections, lab.main.pubsub._live_connections)
    monkeypatch.setattr(
        LiveConnections, "cut", lambda self, user: (self in mine and cut.add(user), shut(self, user))[1]
    )
    monkeypatch.setattr(server, "LAST_WORD_S", 1e6)
    link = rogue.roster.peers["lab0/controller"].link
    heard = []
    lab.main.agent.add = lambda a, b=10: heard.append(a)
    evict(lab, "lab2")
    for number in range(5):
        link._loop_socket.put(wire.Call(900 + number, f"r{number}", "paint", "add", wire.Raw(b"\x81\xa1a\x01"), 9000))
    wait_until(lambda: not link.up, "it is cut at its first word")
    assert heard == []
    assert answers(other, "lab0") == "lab0"
    assert cut == {keys.key_text(rogue.identity.pair.public)}, "nobody else's connection was cut"
    with pytest.raises(Unreachable):
        rogue.stub(PaintAPI, "lab0").add(1, 1)
    assert heard == []


@pytest.mark.design("E4")
def test_threat_a_silent_link_of_an_evicted_node_is_cut_too(lab):
    """threat: evicted node with a live link that says nothing: it must not go on to hear answers and casts."""
    rogue, other = host(lab, "lab2"), host(lab, "lab1")
    all_up(lab.main, rogue, other)
    hiding(rogue)
    ends, held = [], []
    context = zmq.Context()
    for port in (lab.main.info().rpc_port, lab.main.info().pub_port):
        socket = context.socket(zmq.DEALER if port == lab.main.info().rpc_port else zmq.SUB)
        dial_curve(socket, rogue.identity.pair, lab.main.identity.pair.public)
        watch = DialMonitor(context, socket, lambda why, locked: ends.append(why))
        socket.connect(f"tcp://127.0.0.1:{port}")
        if port == lab.main.info().rpc_port:
            socket.send(wire.encode((rogue.handshake.hello(),)))
        else:
            socket.subscribe(b"paint\0")
        wait_until(lambda watch=watch: watch.up)
        held.append((socket, watch))
    subscriber = held[1][0]

    def painted():
        lab.main.stub(PaintAPI).colour("red")
        return subscriber.poll(0)

    wait_until(painted, "it hears casts")
    rogue.stop()  # what is left of it says nothing any more
    evict(lab, "lab2")
    wait_until(lambda: len(ends) == 2, "both connections are cut")
    while subscriber.poll(0):
        subscriber.recv()
    lab.main.stub(PaintAPI).colour("secret")
    wait_until(lambda: "secret" in other.agent.colours, "others hear it")
    assert not subscriber.poll(200)
    for socket, watch in held:
        watch.close()
        socket.close(0)
    context.destroy(0)


@pytest.mark.design("E4")
@pytest.mark.parametrize("opener", ["evicted", "other"])
def test_threat_a_stream_with_an_evicted_node_ends_and_its_connection_is_cut(lab, opener):
    """threat: evicted node with a live link (stream), whoever opened it."""
    rogue = host(lab, "lab2", goodbye_s=0.1)
    all_up(lab.main, rogue)
    hiding(rogue)
    offers, opens = (lab.main, rogue) if opener == "evicted" else (rogue, lab.main)
    ends = {"offers": [], "opens": []}

    def read(stream, side):
        try:
            while stream.recv():
                pass
            ends[side].append("end")
        except StreamBroken as error:
            ends[side].append(error.message)

    ticket = offers.offer_stream("test", lambda stream: read(stream, "offers"), peer=opens.node)
    stream = opens.open_stream(ticket)
    stream.send(b"before")
    gevent.spawn(read, stream, "opens")
    evict(lab, "lab2")
    wait_until(lambda: ends["offers"] and ends["opens"], "both ends know")
    mine = ends["offers" if offers is lab.main else "opens"][0]
    theirs = ends["offers" if offers is rogue else "opens"][0]
    assert "evicted from the cluster" in mine
    assert theirs != "end"


@pytest.mark.design("E5")
def test_calls_to_an_evicted_host_end_and_say_whether_they_began(lab):
    away = host(lab, "lab2", goodbye_s=0.1)
    all_up(lab.main, away)
    calls = gevent.spawn(lab.main.stub(PaintAPI, "lab2").slow, 20.0)
    wait_until(away.agent.started.is_set)
    evict(lab, "lab2")
    with pytest.raises(OutcomeUnknown, match="evicted from the cluster"):
        calls.get(timeout=10)


@pytest.mark.design("E7")
def test_threat_one_who_was_away_sees_the_tombstones_before_it_serves_or_is_served(lab):
    """threat: hiding tombstones: whoever connects shows its set and sees the other's first."""
    late, away = host(lab, "lab1"), host(lab, "lab2")
    all_up(lab.main, late, away)
    late.stop()
    evict(lab, "lab2")
    again = Node(late.settings)
    lab.nodes.append(again)
    counts = []

    def noted(peer, old):
        if peer.is_controller and peer.status is Status.UP:
            counts.append(len(again.roster.tombstones))

    again.roster.on_change.append(noted)
    again.start()
    wait_until(lambda: counts, "greeted")
    assert counts[0] == 1 and not again.roster.admits(away.identity.pair.public)


@pytest.mark.design("E7")
def test_threat_what_one_link_hides_another_tells(lab):
    """threat: hiding tombstones: a member passes on nothing and claims the same set as everybody."""
    rogue, other = host(lab, "lab1"), host(lab, "lab3")
    away = host(lab, "lab2")
    all_up(lab.main, rogue, other, away)
    rogue.eviction._send = lambda *_: None
    hiding(rogue)
    tombstone = tombstone_for(lab, "lab2")
    other.eviction.evict([tombstone])  # not at the controller, and the ring has the rogue in it
    wait_until(lambda: len(lab.main.roster.tombstones) == 1 and away.out, "told around it")


@pytest.mark.design("E7")
def test_a_push_that_was_lost_is_made_good_by_the_beats(lab):
    other = host(lab, "lab1")
    all_up(lab.main, other)
    ways = (lab.main.roster.peers["lab1/host"], other.roster.peers["lab0/controller"])
    wait_until(lambda: all(peer.link is not None and peer.link.up for peer in ways), "no handshake is to come")
    identity = lab.main.identity
    tombstone = tombstones.sign_eviction(identity.signer(), identity.cluster, os.urandom(32), "an old key", "", "lab0")
    say, lab.main.eviction._send = lab.main.eviction._send, lambda *_: None
    lab.main.eviction.evict([tombstone])  # of nobody here: no link is cut and made anew for it
    lab.main.eviction._send = say
    wait_until(lambda: other.roster.tombstone_digest == lab.main.roster.tombstone_digest, "the digest differed")


@pytest.mark.design("E8")
def test_threat_forged_tombstones_put_nobody_out_and_cost_little(lab, monkeypatch, caplog):
    """threat: forged or stolen tombstone."""
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

    rogue, other = host(lab, "lab1"), host(lab, "lab2")
    all_up(lab.main, rogue, other)
    own = Ed25519PrivateKey.generate()
    good = msgspec.msgpack.decode(tombstone_for(lab, "lab2"), type=SignedTombstone)
    said = msgspec.msgpack.decode(good.tombstone.body, type=Tombstone)
    posing = sign(own, "tombstone", msgspec.structs.replace(said, signer=keys.public_of(lab.main.identity.signer())))
    changed = msgspec.structs.replace(said, key=lab.main.identity.pair.public)
    certificate_of_another_kind = lab.main.identity.chain.certificate
    elsewhere = msgspec.structs.replace(said, cluster=bytes(32))
    forged = [
        tombstone_for(lab, "lab2", signer=own),
        msgspec.msgpack.encode(SignedTombstone(posing)),
        msgspec.msgpack.encode(
            SignedTombstone(certificate.Signed(msgspec.msgpack.encode(changed), good.tombstone.signature))
        ),
        msgspec.msgpack.encode(SignedTombstone(sign(lab.main.identity.signer(), "tombstone", elsewhere))),
        msgspec.msgpack.encode(SignedTombstone(certificate_of_another_kind)),
        msgspec.msgpack.encode(SignedTombstone(good.tombstone, certificate_of_another_kind)),
        b"\xc1",
        b"x" * 10_000,
    ]
    for body in forged:
        with pytest.raises(JoinRefused):
            lab.main.eviction.evict([body])
    monkeypatch.setattr(eviction, "QUIET_S", 1e6)
    checks = []
    check = certificate.check
    monkeypatch.setattr(certificate, "check", lambda *args: (checks.append(args[1]), check(*args)))
    link = rogue.roster.peers["lab0/controller"].link
    for number in range(400):
        many = [tombstone_for(lab, "lab2", signer=own, serial=FOR_GOOD + number * 10 + n) for n in range(10)]
        assert link.send(wire.SignedTombstones(wire.TombstoneDigest(9, b"12345678"), many))
    assert answers(rogue, "lab0") == "lab0"  # after all of them
    assert len(lab.main.roster.tombstones) == 0 and not other.out
    assert checks.count("tombstone") <= tombstones.MOST_BAD  # of the 4,000
    assert sum("lab1/host sent an invalid tombstone" in r.getMessage() for r in caplog.records) == 1
    evict(lab, "lab2")  # and the real one holds
    wait_until(lambda: other.out)


def test_a_full_disk_keeps_nobody_in_and_the_tombstone_is_written_later(lab, monkeypatch):
    away = host(lab, "lab2")
    all_up(lab.main, away)
    write = keys.write_public

    def full(path, body):
        if "lab0/tombstones" in str(path):
            raise OSError(errno.ENOSPC, "No space left on device")
        write(path, body)

    monkeypatch.setattr(keys, "write_public", full)
    evict(lab, "lab2")
    wait_until(lambda: away.out)
    assert not lab.main.roster.admits(away.identity.pair.public)
    monkeypatch.setattr(keys, "write_public", write)
    wait_until(lambda: list((lab.folder / "lab0" / "tombstones").glob("[0-9a-f]*")), "written when there is room")


@pytest.mark.design("E9")
def test_more_than_the_bound_is_refused(lab, monkeypatch):
    monkeypatch.setattr(tombstones, "MOST", 3)
    signer, cluster = lab.main.identity.signer(), lab.main.identity.cluster
    made = [tombstones.sign_eviction(signer, cluster, os.urandom(32), f"old{n}", "", "lab0") for n in range(4)]
    lab.main.eviction.evict(made[:3])
    with pytest.raises(JoinRefused, match="tombstones has been reached"):
        lab.main.eviction.evict(made[3:])


def test_a_host_known_by_hearsay_only_can_be_evicted(lab):
    """A host hears of most others from controllers only; with those down it may be the one that is asked."""
    key = os.urandom(32)
    info = wire.NodeInfo("lab9/host", ("host",), (), "127.0.0.1", 1, 1, 1, 0, key, "0", 1)
    assert lab.main.roster.hint(info, listed=True) is not None
    assert lab.main.roster.key_of("lab9") == (key, b"", True)
    evict(lab, "lab9")
    assert [m.status for m in lab.main.members() if m.host == "lab9"] == [Status.LEFT]
    assert lab.main.roster.hint(info, listed=True) is None


def test_sets_merge_the_same_in_any_order(lab, tmp_path):
    signer, cluster = lab.main.identity.signer(), lab.main.identity.cluster
    key, made = os.urandom(32), []
    for n in range(4):
        made.append(tombstones.sign_eviction(signer, cluster, os.urandom(32), f"old{n}", "", "lab0"))
    for serial in (1, 5, 3):
        made.append(
            tombstones.sign_eviction(signer, cluster, key, "lab9", "", "lab0", node_id=b"n" * 16, serial=serial)
        )
    summaries = set()
    for number, order in enumerate((made, made[::-1], made[3:] + made[:3], made + made)):
        identity = lab.main.identity
        identity.state_dir, before = tmp_path / f"other{number}", identity.state_dir
        held = tombstones.Tombstones(identity)
        for tombstone in order:
            held.merge([tombstone])
        summaries.add(held.summary)
        summaries.add(tombstones.Tombstones(identity).summary)  # as it comes back from disk
        identity.state_dir = before
    assert len(summaries) == 1 and summaries.pop().count == 5


def test_an_evicted_machine_that_was_off_learns_it_at_the_first_door(lab):
    away = host(lab, "lab2")
    all_up(lab.main, away)
    away.stop()
    evict(lab, "lab2")
    again = Node(away.settings)
    lab.nodes.append(again)
    again.start()
    wait_until(lambda: "nova0 join -" in again.out, "it was told")
