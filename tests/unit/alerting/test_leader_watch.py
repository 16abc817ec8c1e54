"""Controllers without a leader send one message between them, and a failover sends none."""

from types import SimpleNamespace

import gevent
import pytest

from nova0 import __version__
from nova0.alerting import alerter, tracker, transport
from nova0.controller.identity.credentials import Vault
from nova0.mesh.members import Member, Status
from nova0.objects.redundancy import ControllerStatus, DatabaseStatus, Redundancy
from nova0.processes.failover import leader_watch
from nova0.processes.failover.leader_watch import LeaderWatch

pytestmark = pytest.mark.quick
HOSTS = ("lab1", "lab2", "lab3")


class Controllers:
    def __init__(self, folder, monkeypatch):
        self.folder, self.now, self.sent = folder, 0.0, []
        monkeypatch.setattr(leader_watch, "ticks", lambda: self.now)
        monkeypatch.setattr(tracker, "time", SimpleNamespace(monotonic=lambda: self.now, time=lambda: self.now))
        monkeypatch.setattr(
            transport, "send", lambda url, sender, message: self.sent.append((sender, message)) or transport.Outcome()
        )
        for host in HOSTS:
            (folder / host / "secrets").mkdir(parents=True)
            row = {"id": "1", "name": "hook", "heartbeat_s": 0, "muted_until": 0.0}
            LeaderWatch(host, folder / host).keep_destinations(
                [row | {"sealed_url": Vault(folder / host).sealed("url")}]
            )
        self.watches = {}

    def start(self, *hosts):
        self.watches |= {host: LeaderWatch(host, self.folder / host) for host in hosts}

    def run(self, seconds, *, has_leader, absent=Status.DOWN, error="the database is unreachable"):
        """Let time pass, and return the sender and the status of each message of that time."""
        members = [
            Member(
                node=f"{host}/controller", host=host, roles=("controller",), topics=(), address="",
                version=__version__, status=Status.UP if host in self.watches else absent, beat_age_s=0.0,
            )
            for host in HOSTS
        ]  # fmt: skip
        self.sent.clear()
        for _ in range(int(seconds / alerter.POLL_INTERVAL_S)):
            self.now += alerter.POLL_INTERVAL_S
            for watch in self.watches.values():
                watch.update(members, has_leader=has_leader, error=error, api=None)
            gevent.sleep(0.002)
        return [(sender, message.status) for sender, message in self.sent]


@pytest.fixture
def controllers(tmp_path, monkeypatch):
    monkeypatch.setattr(leader_watch, "offload", lambda function, *arguments: function(*arguments))
    made = Controllers(tmp_path, monkeypatch)
    yield made
    for watch in made.watches.values():
        watch.alerter.stop()


def test_a_failover_sends_nothing_and_an_outage_one_message_that_a_restart_does_not_repeat(controllers):
    controllers.start("lab2", "lab3")
    assert controllers.run(75, has_leader=False) + controllers.run(120, has_leader=True) == []
    assert controllers.run(90, has_leader=False) == [("lab2", "firing")]
    controllers.start("lab2", "lab3")
    assert controllers.run(300, has_leader=False) == []
    controllers.start("lab1")
    assert controllers.run(45, has_leader=False) + controllers.run(60, has_leader=True) == [("lab2", "resolved")]


def test_an_orderly_shutdown_of_the_other_controllers_waits(controllers):
    controllers.start("lab3")
    assert controllers.run(600, has_leader=False, absent=Status.LEFT, error="") == []
    assert controllers.run(600, has_leader=False, absent=Status.LEFT, error="") == [("lab3", "firing")]


@pytest.mark.parametrize(
    ("replicas", "is_synchronous", "voters", "absent", "keys"),
    [
        (2, True, 3, 0, []),
        (2, True, 0, 0, []),
        (2, True, 5, 1, []),
        (2, False, 3, 0, ["not synchronous"]),
        (1, True, 3, 0, ["no spare replica"]),
        (2, True, 3, 1, ["no spare vote"]),
        (2, True, 2, 0, ["no spare vote"]),
        (2, True, 4, 1, ["no spare vote"]),
    ],
)
def test_a_database_is_healthy_if_one_more_machine_may_fail(replicas, is_synchronous, voters, absent, keys):
    status = DatabaseStatus(
        replicas=replicas, is_synchronous=is_synchronous, voters=voters, absent_voters=["x"] * absent
    )
    assert [one.key for one in Redundancy(database=status).problems()] == keys


def test_a_virtual_ip_with_one_controller_is_an_issue():
    only = [ControllerStatus(host="lab1", role="leader", state="up", version="1", schema=1)]
    assert [one.key for one in Redundancy(controllers=only, has_vip=True).problems()] == ["only controller"]
    assert not Redundancy(controllers=only).problems()
