"""What clients are shown of hosts, and what the scheduler believes."""

from types import SimpleNamespace

import pytest

from nova0.controller.hosts.liveness import HostLiveness
from nova0.mesh.bus import Status

pytestmark = pytest.mark.quick


def test_a_host_that_was_shown_as_up_is_alive_for_the_scheduler():
    member = SimpleNamespace(host="lab1", topics=(), status=Status.UP, quarantine="", beat_age_s=0, detail="")
    liveness = HostLiveness(SimpleNamespace(host="lab1", on_member=lambda callback: None, members=lambda: [member]))
    assert liveness.alive() == set()
    member.topics = ("compute",)  # of which the mesh tells nobody
    assert liveness.status_of("lab1").alive
    assert liveness.alive() == {"lab1"} and liveness.changes


def test_a_host_that_was_shown_as_down_is_down_for_operations():
    member = SimpleNamespace(host="lab2", topics=("compute",), status=Status.UP, quarantine="", beat_age_s=0, detail="")
    liveness = HostLiveness(SimpleNamespace(host="lab1", on_member=lambda callback: None, members=lambda: [member]))
    assert not liveness.is_down("lab2")
    member.status = Status.DOWN  # The mesh does not announce the changes of a flapping host.
    assert not liveness.status_of("lab2").alive
    assert liveness.is_down("lab2") and not liveness.is_alive("lab2")
