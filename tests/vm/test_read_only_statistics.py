"""The libvirt driver reads statistics over a connection that cannot change a guest."""

import pytest

from nova0.host.virt.driver import GuestDisks
from nova0.host.virt.libvirt.domain import counters
from nova0.objects.errors import DriverError
from nova0.objects.states import PowerState
from tests.unit.virt.driver_contract import an_instance

pytestmark = pytest.mark.root


@pytest.mark.covers("S255")
def test_statistics_are_read_over_a_read_only_connection(host, monkeypatch):
    driver, instance = host.driver(), an_instance()
    uuid = instance.uuid
    driver.define(instance, GuestDisks(directory=host.state_dir / "instances" / uuid, base=None, base_format="raw"))
    driver.start(uuid)
    assert driver.counters()[uuid].disk_write_bytes == 0
    with host.inside():
        driver.connection.daemon.stop()
        assert driver.diagnostics(uuid).memory_mb == instance.flavor.memory_mb

    monkeypatch.setattr(counters, "of_all", lambda conn: conn.lookupByUUIDString(uuid).destroy())
    monkeypatch.setattr(counters, "read", lambda domain, virt_type: domain.destroy())
    for read in (driver.counters, lambda: driver.diagnostics(uuid)):
        with pytest.raises(DriverError, match="read only access"):
            read()
    assert driver.find(uuid).power_state == PowerState.RUNNING
