"""Tests where the volumes that are created with a server are placed."""

from __future__ import annotations

import pytest

from tests.operations.client import HOST
from tests.operations.test_boot_from_volume import mapping, volumes_of
from tests.operations.world import HOSTS
from tests.waiting import wait_until


def volume_hosts(world, **server):
    """Boot a server with four new volumes, and return its host and the set of their hosts."""
    root = mapping("image", world.image, boot_index=0, volume_size=1)
    uuid = world.boot(imageRef="", block_device_mapping_v2=[root, *[mapping("blank", volume_size=1)] * 3], **server)
    hosts = {world.sql("SELECT host FROM volume WHERE id = ?", one)[0][0] for one in volumes_of(world, uuid)}
    return world.show(uuid)[HOST], hosts


def free_space(world):
    pools = world.request("GET", "/volume/v3/scheduler-stats/get_pools?detail=true").json()["pools"]
    return {one["capabilities"]["free_capacity_gb"] for one in pools}


def test_a_servers_new_volumes_are_on_its_host(world):
    for host in HOSTS[:2]:
        assert volume_hosts(world, host=host) == (host, {host})


def test_another_host_is_used_if_the_servers_host_has_no_suitable_pool(world):
    body = {"host": HOSTS[0], "binary": "cinder-volume"}
    assert world.request("PUT", "/volume/v3/os-services/disable", body).ok
    host, hosts = volume_hosts(world, host=HOSTS[0])
    assert host == HOSTS[0] and host not in hosts


@pytest.mark.parametrize("reason", ["evacuation", "option"])
def test_the_policy_alone_decides_for_an_evacuated_server_or_if_the_option_is_off(world, option, reason):
    if reason == "option":
        option("prefer_server_host", False, "volume")
    wait_until(lambda: len(free_space(world)) == 1, "the hosts have reported the deletions of the earlier tests")
    _, hosts = volume_hosts(world, metadata={"HA_Enabled": str(reason == "evacuation")})
    assert len(hosts) > 1
