"""Someone who has one host's credential learns nothing about the servers of other hosts."""

import msgspec
import pytest

from nova0.mesh.errors import MeshError, NotAllowed
from nova0.objects.errors import InstanceNotFound
from nova0.rpcapi.compute import ComputeAPI
from nova0.rpcapi.conductor import ConductorAPI
from nova0.rpcapi.exposure import ExposureControllerAPI
from nova0.rpcapi.replication import ControllerAPI, LeaderAPI, ReplicaAPI


@pytest.fixture
def victim(cloud):
    """The ID of a server on lab1."""
    cloud.host("lab1")
    uuid = cloud.boot(encrypted_password="c2VjcmV0")
    assert cloud.settled(uuid).host == "lab1"
    return uuid


@pytest.mark.covers("S211")
def test_a_host_cannot_read_the_servers_of_another(cloud, victim):
    thief = cloud.host("lab2").bus
    conductor = thief.stub(ConductorAPI)
    for ask in (lambda: conductor.instance(victim), lambda: conductor.password_posted(victim, "bWluZQ==")):
        with pytest.raises(InstanceNotFound):
            ask()
    with pytest.raises(MeshError):
        conductor.volume_connection(victim, victim)
    lists = [
        conductor.instances_after(0),
        conductor.networks_after(""),
        conductor.routers_after(None),
        thief.stub(ExposureControllerAPI).exposed_after(None),
        conductor.vpns(),
    ]
    assert victim.encode() not in msgspec.json.encode(lists)
    for ask in (lambda host: host.console_log(victim, 100), lambda host: host.guests()):
        with pytest.raises(NotAllowed):
            ask(thief.stub(ComputeAPI, "lab1"))


@pytest.mark.covers("S211")
@pytest.mark.parametrize("surface", [ControllerAPI, LeaderAPI, ReplicaAPI])
def test_no_call_that_carries_keys_or_the_store_is_open_to_hosts(surface):
    assert surface.methods() and not [name for name, row in surface.methods().items() if "host" in row.allow]
