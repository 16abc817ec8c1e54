"""What a host cannot mend is told at once, with the way out, and no more once it is over."""

from __future__ import annotations

import errno
from types import SimpleNamespace

import pytest
from gevent.pool import Pool
from msgspec.structs import replace

from nova0.host.compute import addresses, upkeep
from nova0.objects.errors import DriverError
from nova0.objects.network.topology import in_piece
from nova0.objects.volume import AttachedVolume
from tests.unit.host.lab import a_view, an_instance
from tests.waiting import wait_until

pytestmark = pytest.mark.quick


@pytest.fixture
def running(lab, monkeypatch):
    """A host that looks often, and a server that runs on it."""
    monkeypatch.setattr(upkeep, "LOOK_S", 0.02)
    machine, instance = lab.host(), an_instance()
    lab.compute().prepare(instance, [in_piece(a_view(instance))])
    lab.compute().start(instance.uuid, 1)
    return machine, instance


def told(lab) -> list[str]:
    return [trouble.what for trouble in lab.conductor.reports[-1].troubles] if lab.conductor.reports else []


def test_what_a_guest_lacks_is_told_until_it_has_it(lab, running, monkeypatch):
    machine, instance = running
    monkeypatch.setattr(machine.driver, "intact", lambda uuid: False)
    monkeypatch.setattr(machine.driver, "mend", lambda uuid, taps: ["its screen is gone", "its log is gone"])
    wait_until(lambda: told(lab) == ["server vm1: its screen is gone; its log is gone"])
    (trouble,) = lab.conductor.reports[-1].troubles
    assert (trouble.server, trouble.remedy) == (instance.uuid, f"nova0 restart --hard {instance.uuid}")
    assert trouble.title.startswith("Server vm1 has lost")
    monkeypatch.setattr(machine.driver, "mend", lambda uuid, taps: [])
    wait_until(lambda: told(lab) == [])


def test_a_guest_whose_tap_is_gone_gets_it_back(lab, running, monkeypatch):
    machine, instance = running
    loose, given = {instance.ports[0].id}, []

    def mend(uuid, taps):
        loose.clear()
        given.append((uuid, taps))
        return []

    monkeypatch.setattr(machine.networks.driver, "loose", lambda: loose)
    monkeypatch.setattr(machine.driver, "mend", mend)
    wait_until(lambda: given == [(instance.uuid, [instance.ports[0].tap])])


def test_one_guest_that_cannot_be_looked_at_keeps_no_other_from_it(lab, running, monkeypatch):
    machine, first = running
    second = an_instance(2)
    lab.compute().prepare(second, [in_piece(a_view(second))])
    lab.compute().start(second.uuid, 1)

    def mend(uuid, taps):
        if uuid == first.uuid:
            raise DriverError("lab1: libvirt says no")
        return ["its screen is gone"]

    monkeypatch.setattr(machine.driver, "intact", lambda uuid: False)
    monkeypatch.setattr(machine.driver, "mend", mend)
    wait_until(lambda: sorted(told(lab)) == ["server vm1: lab1: libvirt says no", "server vm2: its screen is gone"])


def test_a_guest_that_has_not_taken_its_address_is_told_until_it_answers(lab, running, monkeypatch):
    machine, instance = running
    monkeypatch.setattr(addresses, "BOOTS_S", 0)
    unreachable, asked = OSError(errno.EHOSTUNREACH, "No route to host"), []

    def connect(where):
        asked.append(where)
        if unreachable:
            raise unreachable

    link = SimpleNamespace(settimeout=lambda seconds: None, connect=connect, close=lambda: None)
    monkeypatch.setattr(machine.networks, "socket", lambda network_id: link)
    machine.upkeep._addresses._answered.clear()
    ip = instance.ports[0].ip
    wait_until(lambda: told(lab) == [f"server vm1: the guest is running but has not acquired its address {ip}"])
    unreachable = None
    wait_until(lambda: told(lab) == [])
    number = len(asked)
    lab.compute().inspect(instance.uuid)
    assert len(asked) == number, "who answered is not asked again"


def test_guests_that_never_answer_keep_no_other_from_being_asked(lab, running, monkeypatch):
    machine, _ = running
    second = an_instance(2)
    lab.compute().prepare(second, [in_piece(a_view(second))])
    lab.compute().start(second.uuid, 1)
    monkeypatch.setattr(addresses, "BOOTS_S", 0)
    monkeypatch.setattr(machine.upkeep._addresses, "_asking", Pool(1))

    def connect(where):
        raise OSError(errno.EHOSTUNREACH, "No route to host")

    link = SimpleNamespace(settimeout=lambda seconds: None, connect=connect, close=lambda: None)
    monkeypatch.setattr(machine.networks, "socket", lambda network_id: link)
    machine.upkeep._addresses._answered.clear()
    wait_until(lambda: {what.split(":")[0] for what in told(lab)} == {"server vm1", "server vm2"})


def test_a_hypervisor_that_does_not_answer_is_told_with_what_the_host_said_before(lab, running, monkeypatch):
    machine, _ = running
    before = machine.resources.state()

    def silent():
        raise DriverError("lab1: no libvirtd")

    monkeypatch.setattr(machine.driver, "host_state", silent)
    assert machine.resources.state().memory_mb == before.memory_mb


def test_an_unreachable_volume_is_an_issue_only_while_its_guest_runs(lab, running):
    machine, instance = running
    machine.upkeep.close()
    volume = AttachedVolume(attachment_id=instance.uuid, volume_id=instance.uuid, device="vdb")
    machine.records.get(instance.uuid).instance = replace(instance, volumes=(volume,))
    machine.connectors.unreachable.add(volume.attachment_id)
    assert "is unreachable" in machine.upkeep.troubles()[0].what
    machine.driver.cut_power(instance.uuid)
    assert machine.upkeep.troubles() == []
