"""The states that hosts report of a Ceph pool become issues that name servers, and remedies suit the driver."""

from msgspec.structs import replace

from nova0.controller.health import issues
from nova0.host.compute import self_fence
from nova0.host.virt import capabilities
from nova0.host.virt.lxc.driver import LxcDriver
from nova0.host.volumes.volumes import Volumes
from nova0.objects.capabilities import Operation
from tests.operations.test_server_volumes import attach
from tests.operations.world import HOSTS


def test_each_state_of_a_ceph_pool_has_its_key_and_names_the_servers(world, monkeypatch):
    server = world.boot(name="database")
    world.boot(name="unaffected")
    attach(world, server, world.new_volume())
    world.wait_idle()
    measure, states = Volumes._pool, {}

    def as_ceph(self, driver):
        return replace(measure(self, driver), driver="rbd", shared="one", states=states.get(self.machine.host, ()))

    def found(**reported):
        states.clear()
        states.update(reported)
        for host in HOSTS:
            world.machines[host].resources.report()
        return issues.find(world.services, lambda check: check.name == "ceph")["ceph"]

    with monkeypatch.context() as patch:
        patch.setattr(Volumes, "_pool", as_ceph)
        assert found() == found(lab1=("unreachable",)) == found(lab1=("of_a_newer_host",)) == []
        assert [one.key for one in found(**dict.fromkeys(HOSTS, ("unreachable",)))] == ["unreachable"]
        assert [one.key for one in found(lab1=("degraded", "nearly_full"), lab2=("degraded",))] == [
            "degraded",
            "nearly_full",
        ]
        for state in ("full", "down"):
            pool, blocked = found(lab2=(state,))
            assert pool.key == state and pool.what.endswith("affected servers: database")
            assert blocked.server == server and blocked.title.startswith("Server database cannot write")
    assert found() == []


def test_a_container_is_not_advised_to_move_to_shared_storage(world, monkeypatch):
    server = world.boot(host="lab1", metadata={"HA_Enabled": "True"})

    def reported():
        [found] = (one for one in world.machines["lab1"].resources.state().troubles if one.server == server)
        return found

    assert "shared_storage_path" in reported().remedy
    container = capabilities.of(LxcDriver)
    monkeypatch.setattr(self_fence.capabilities, "of", lambda kind: container)
    assert reported().remedy == "create it again with its root disk on a volume"
    container = replace(container, operations=(Operation.EVACUATE, Operation.BACKUP))
    assert reported().what.endswith("because the lxc driver does not support that")
    assert f"`nova0 backup-plan add {server}`" in reported().remedy and "shared_storage" not in reported().remedy
