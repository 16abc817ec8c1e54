"""Volumes that a guest's hypervisor opens itself: what its host takes of a target, and when it asks for one."""

from __future__ import annotations

import base64

import pytest
from msgspec.structs import replace

from nova0.controller.volume.servers import exports
from nova0.host.virt.fake_guest import FakeVolumes
from nova0.objects.volume import Monitor, RbdTarget
from tests.operations.test_server_volumes import detach

KEY = bytes(range(28))
GOOD = RbdTarget(
    monitors=(Monitor(address="192.0.2.1", port=3300),),
    pool="p",
    image="i",
    user="u",
    key=base64.b64encode(KEY).decode(),
)


@pytest.fixture
def named(world, monkeypatch):
    """`target` is what the controller names to hosts; `keys` are those that hypervisors hold."""

    class Named:
        target, keys, asked = GOOD, dict[str, bytes](), 0

    def connection(*args, real=exports.connection):
        Named.asked += 1
        return replace(real(*args), target=Named.target)

    monkeypatch.setattr(exports, "connection", connection)
    monkeypatch.setattr(FakeVolumes, "set_source", lambda _, uuid, id, source: Named.keys.update({id: source.key}))
    monkeypatch.setattr(FakeVolumes, "drop_key", lambda _, id: Named.keys.pop(id))
    return Named


def test_it_needs_no_connector_also_for_an_agent_that_was_started_again_and_its_key_goes_with_it(world, named):
    volume, server = world.new_volume(), world.boot(host="lab1")
    world.attach_volume(server, volume)
    world.wait_idle()
    assert (list(named.keys.values()), world.connectors("lab1")) == ([KEY], set())
    world.crash("lab1", returns=True)
    world.heal()
    world.machines["lab1"].upkeep.look()
    assert (named.asked, world.machines["lab1"].upkeep.troubles()) == (1, [])
    assert (detach(world, server, volume), named.keys) == (("done", None), {})


@pytest.mark.parametrize(
    "wrong",
    [
        {"monitors": (Monitor(address="224.0.0.1", port=3300),)},
        {"key": "A" * 17},
        {"image": "i:conf=/etc/shadow"},
        {"user": "u'/><x"},
    ],
    ids=lambda wrong: next(iter(wrong)),
)
def test_a_target_that_is_none_never_reaches_the_hypervisor(world, named, wrong):
    named.target = replace(GOOD, **wrong)
    asked = world.attach_volume(world.boot(), world.new_volume())
    world.wait_idle()
    assert (world.outcome(asked)[0], named.keys) == ("failed", {})
    assert named.target.key not in world.outcome(asked)[1]
