"""Tests the order in which a host applies the controller's network views and its own changes."""

import pytest

from nova0.host.guests.networks import Networks
from nova0.host.network.none import NoopNetworkDriver
from nova0.objects.network.topology import NetworkView, Port

NETWORK = "0" * 32
PORT = Port(id="1" * 32, network_id=NETWORK, network_name="n", instance_uuid="u", mac="fa:16:3e:00:00:01", addresses=())


def empty_view(revision):
    return NetworkView(id=NETWORK, name="n", revision=revision, vni=1, subnets=(), gateway_mac=PORT.mac, mtu=1450)


@pytest.mark.parametrize("is_unplugged_again", [False, True])
def test_a_view_that_was_fetched_before_a_boot_does_not_unplug_its_port(tmp_path, is_unplugged_again):
    def fetch():
        if during_fetch:
            networks.plug(during_fetch.pop())
            if is_unplugged_again:
                networks.unplug(PORT.id)
        return [empty_view(2)]

    driver, during_fetch = NoopNetworkDriver("lab1", tmp_path), [PORT]
    networks = Networks("lab1", driver, fetch=fetch, in_use=set, metadata=None)
    networks.apply(empty_view(1))
    networks.refresh()
    assert driver.inventory()["taps"] == ([] if is_unplugged_again else [PORT.tap])
    networks.refresh()
    assert driver.inventory()["taps"] == []
