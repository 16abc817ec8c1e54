"""The changes of health issues become few messages, in time. The clock is simulated, but not the limits."""

import ast
import re
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest

from nova0.alerting import tracker
from nova0.alerting.alerter import POLL_INTERVAL_S
from nova0.alerting.message import Item, Message
from nova0.alerting.tracker import Record, Tracker
from nova0.controller.health.issues import Issue, identities

pytestmark = [pytest.mark.quick, pytest.mark.once]


def item(id):
    return Item(id=id, check="hosts", host="lab2", what=f"{id} is broken", remedy="fix it")


class Cloud:
    def __init__(self, monkeypatch):
        self.now, self.tracker = 0.0, Tracker({})
        monkeypatch.setattr(tracker, "time", SimpleNamespace(monotonic=lambda: self.now, time=lambda: 1e9 + self.now))
        self.sent, self.saves = [], 0

    def has(self, ids, seconds, expected=()):
        """Poll for this long, and return the messages as text, such as "+a -b"."""
        end, before = self.now + seconds, len(self.sent)
        while self.now < end:
            must_save, message = self.tracker.update(map(item, ids), expected)
            assert must_save or not message
            self.sent += filter(None, [message])
            self.saves += must_save
            self.now += POLL_INTERVAL_S
        return [
            " ".join([*(f"+{one.id}" for one in message.began), *(f"-{one.id}" for one in message.ended)])
            for message in self.sent[before:]
        ]


@pytest.fixture
def cloud(monkeypatch):
    return Cloud(monkeypatch)


def test_an_issue_gives_one_message_within_a_minute_and_one_when_it_ends(cloud):
    assert cloud.has("a", 60) == ["+a"]
    saves = cloud.saves
    assert cloud.has("a", 86_400) == []
    assert cloud.saves == saves
    assert cloud.has("", 60) == ["-a"]
    [ended] = cloud.sent[-1].ended
    assert (ended.since, ended.until) == (1e9, 1e9 + 86_460)
    assert cloud.has("", 3600) == []
    assert cloud.tracker.records == {}


def test_a_brief_issue_and_a_brief_pause_of_an_issue_give_no_message(cloud):
    assert cloud.has("a", 30) + cloud.has("", 3600) == []
    assert cloud.has("b", 60) + cloud.has("", 30) + cloud.has("b", 600) == ["+b"]


def test_issues_that_appear_one_after_another_arrive_together_within_a_minute(cloud):
    assert cloud.has("a", 15) + cloud.has("ab", 15) + cloud.has("abc", 15) + cloud.has("abcd", 15) == ["+a +b +c +d"]


@pytest.mark.parametrize("period_s", [15, 60, 600])
def test_an_issue_that_flaps_for_a_day_is_reported_but_does_not_flood(cloud, period_s):
    while cloud.now < 86_400:
        cloud.has("a", period_s)
        cloud.has("", period_s)
    assert len(cloud.sent) <= 5
    assert [one.flapping for one in cloud.sent[-1].began] == [True]
    assert cloud.has("", 1000) == ["-a"]


def test_an_issue_that_has_stopped_flapping_ends_promptly(cloud):
    for _ in range(3):
        cloud.has("", 60)
        cloud.has("a", 60)
    cloud.has("a", 1000)
    assert cloud.has("", 60) == ["-a"]


def test_an_expected_issue_is_announced_only_if_it_stays(cloud):
    for _ in range(5):
        assert cloud.has("a", 600, expected="a") + cloud.has("", 60) == []
    assert cloud.has("a", 960, expected="a") == ["+a"]


def test_a_restart_neither_repeats_nor_forgets_an_issue(cloud):
    assert cloud.has("a", 60) + cloud.has("ab", 15) == ["+a"]
    cloud.tracker = Tracker(msgspec.json.decode(msgspec.json.encode(cloud.tracker.records), type=dict[str, Record]))
    assert cloud.has("ab", 60) == ["+b"]
    assert cloud.sent[-1].began[0].since == 1e9 + 60


def test_merged_messages_keep_only_their_net_effect():
    a, b, c, d = map(item, "abcd")
    merged = Message(began=(a, b), ended=(c,)).followed_by(Message(began=(c,), ended=(a, d)))
    assert (merged.began, merged.ended) == ((b,), (d,))
    assert Message(began=(a,)).followed_by(Message(ended=(a,))) is None


def test_an_issue_of_an_older_host_keeps_its_identity_while_its_figures_and_details_change():
    def ids(*texts):
        return identities("hosts", [Issue("lab2", text, "") for text in texts])

    assert ids("the copy is 11 s old") == ids("the copy is 1200.5 s old") != ids("the copy is not complete")
    assert ids("the host is down, with 1 server") == ids("the host is down, with 2 servers")
    assert ids("pool a: timed out") == ids("pool a: not mounted") != ids("pool b: timed out")
    assert len(set(ids("volume 1 is lost", "volume 2 is lost"))) == 2


def test_a_key_decides_which_issue_has_ended_and_takes_over_the_record_of_release_0_4():
    def recorded(found, known):
        return {
            id: Record(item=Item(id=id, check="hosts", host="lab2", what=one.what, remedy="", key=key))
            for (id, key), one in zip(identities("hosts", found, known), found, strict=True)
        }

    first, second = (Issue("lab2", f"cannot expose port {port}", "", key=port) for port in ("8080", "8443"))
    stored = recorded([Issue("lab2", one.what, "") for one in (first, second)], {})
    assert list(stored) == ["dbf57df6e365d47e", "40814d7326a4630a"]  # Release 0.4.0 has computed these.
    assert list(upgraded := recorded([first, second], stored)) == list(stored)
    assert list(recorded([second], upgraded)) == list(stored)[1:]
    assert list(recorded([Issue("lab2", "other words", "", key="8080")], upgraded)) == list(stored)[:1]
    assert not recorded([Issue("lab2", first.what, "", key="worse")], upgraded).keys() & stored.keys()


def test_every_issue_in_the_source_has_a_key():
    root, keyless = Path(tracker.__file__).parents[2], []
    for path in [*root.glob("nova0/**/*.py"), *root.glob("agents/*.py")]:
        if re.search(r"(Issue|Trouble|Problem)\(", text := path.read_text()):
            calls = (node for node in ast.walk(ast.parse(text)) if isinstance(node, ast.Call))
            keyless += [
                f"{path}:{call.lineno}"
                for call in calls
                if getattr(call.func, "id", "") in ("Issue", "Trouble", "Problem")
                and not {"key", None} & {one.arg for one in call.keywords}  # None stands for **fields.
            ]
    assert keyless == []
