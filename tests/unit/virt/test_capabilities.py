"""Drivers declare what they can do, tests prove each declaration, and several drivers can share a host."""

import os_traits
import pytest

from nova0.host.virt import capabilities, combined
from nova0.host.virt.driver import Driver
from nova0.host.virt.driver_loader import find, load_driver
from nova0.objects.capabilities import NO_VOLUMES
from nova0.objects.errors import DriverError
from nova0.objects.image import ImageRef
from tests import support_matrix
from tests.additions.driver.nova0_process import ProcessDriver
from tests.unit.virt.driver_contract import DriverContract, an_instance

pytestmark = pytest.mark.quick
BOXES, REMOTE = (f"tests.unit.virt.simulated_drivers:{name}" for name in ("Boxes", "Remote"))


@pytest.mark.parametrize("driver", support_matrix.drivers(), ids=lambda one: one.driver)
def test_each_declared_operation_has_a_test_and_each_trait_is_standard(driver):
    tested = {operation for name, operation in support_matrix.marked() if name == driver.driver}
    assert tested == support_matrix.declared(driver)
    assert driver.traits() <= set(os_traits.get_traits())


def test_a_driver_without_a_declaration_is_denied_only_what_it_does_not_implement():
    inferred = capabilities.of(ProcessDriver)
    assert (inferred.driver, inferred.formats, inferred.vm_mode) == ("process", ("raw",), "")
    assert inferred.volume_kind == NO_VOLUMES
    assert {"rebuild", "rescue", "config_drive"} <= set(inferred.operations)
    assert not {"pause", "snapshot", "live_migration"} & set(inferred.operations)


def test_the_combination_forwards_every_method_of_the_contract():
    methods = {name for name, value in vars(Driver).items() if callable(value) and not name.startswith("_")}
    assert methods - {*vars(combined.Combined), *vars(combined._Forwarding)} == set()


@pytest.mark.parametrize(
    ("names", "reason"),
    [("fake,libvirt", "fake and libvirt both run virtual machines"), (f"{BOXES},{REMOTE}", "an agent of its own")],
)
def test_drivers_that_cannot_share_a_host_are_refused(names, reason):
    with pytest.raises(DriverError, match=reason):
        find(names, "lab1")


@pytest.mark.parametrize("name", ["xenapi", "xenapi.XenAPIDriver", "hyperv", "hyperv.HyperVDriver"])
def test_an_absent_driver_of_nova_names_the_alternatives(name):
    with pytest.raises(DriverError, match=r"nova0 has no (XenAPI|Hyper-V) driver: use .*libvirt.*write-a-driver\.md"):
        find(name, "lab1")


class TestCombined(DriverContract):
    @pytest.fixture
    def driver(self, tmp_path):
        return load_driver(f"{BOXES}, fake", "lab1", "c1", tmp_path)[0]

    def instance(self, number=1, generation=1):
        """Return a container for an odd number, and a virtual machine for an even one."""
        properties = {"hw_vm_mode": "exe"} if number % 2 else {}
        image = ImageRef(id="i", name="i", size=1, sha512="ab", disk_format="raw", properties=properties)
        return an_instance(number, generation, image=image)

    def test_the_image_selects_the_driver(self, driver, tmp_path):
        box, machine = self.defined(driver, tmp_path, 1), self.defined(driver, tmp_path, 2)
        held = {part.name: [one.uuid for one in part.found()] for part in driver.parts()}
        assert held == {"fake": [machine.uuid], "boxes": [box.uuid]}
        assert ("x86_64", "boxes", "exe") in driver.host_state().supported
