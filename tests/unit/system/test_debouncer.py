"""A burst of triggers causes one call, which comes neither early nor later than the limit."""

from types import SimpleNamespace

import pytest

from nova0.system import debouncer

pytestmark = pytest.mark.quick


class Loop:
    """An event loop with at most one timer, and a clock that the test advances in whole seconds."""

    def __init__(self):
        self.now, self.due, self.calls = 0, None, []

    def timer(self, seconds):
        assert self.due is None
        return SimpleNamespace(
            start=lambda callback: setattr(self, "due", (self.now + seconds, callback)),
            close=lambda: setattr(self, "due", None),
        )

    def run(self, until, triggers):
        while self.now < until:
            if self.due and self.due[0] <= self.now:
                self.due[1]()
            if self.now in triggers:
                self.debouncer.trigger()
            self.now += 1
        return self.calls


@pytest.fixture
def loop(monkeypatch):
    made = Loop()
    monkeypatch.setattr(debouncer, "time", SimpleNamespace(monotonic=lambda: made.now))
    monkeypatch.setattr(debouncer, "gevent", SimpleNamespace(get_hub=lambda: SimpleNamespace(loop=made)))
    monkeypatch.setattr(debouncer, "Mailbox", lambda receive: SimpleNamespace(post=receive, close=lambda: None))
    made.debouncer = debouncer.Debouncer(lambda: made.calls.append(made.now), quiet_s=3, max_s=10)
    return made


def test_each_burst_causes_one_call_after_its_end(loop):
    assert loop.run(40, triggers=(0, 2, 4, 20)) == [7, 23]


def test_a_long_burst_does_not_delay_the_call_beyond_the_limit(loop):
    assert loop.run(40, triggers=range(25)) == [10, 20, 27]


def test_closing_cancels_the_call(loop):
    loop.run(2, triggers=(0,))
    loop.debouncer.close()
    assert loop.run(20, triggers=()) == []
