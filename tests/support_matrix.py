"""Builds docs/reference/drivers.md from the drivers' declarations and the `supports` markers of the tests."""

import re
from pathlib import Path

from nova0.drivers import loader
from nova0.host.virt import capabilities, driver_loader
from nova0.objects.capabilities import NO_VOLUMES, Operation

TESTS = Path(__file__).parent
LIFECYCLE, VOLUMES = "lifecycle", "volumes"
INTRODUCTION = """# Drivers

`scripts/pages` generates this page from the declarations of the drivers and from the tests.

The option `compute_driver` selects the drivers of a host, for example `libvirt` or `libvirt,lxc`. The image property
`hw_vm_mode` selects the driver of a server, and its default is `hvm`. The scheduler places a server only on a host
whose driver supports the server's image, disks, networks and features. The API answers an unsupported action with
status 501, and names the driver. Hosts also report their capabilities as Placement traits, such as
`COMPUTE_IMAGE_TYPE_QCOW2` and `COMPUTE_VOLUME_ATTACH`.

Each "yes" has a test that is marked `supports(DRIVER, OPERATION)`. The NUMA test only validates the guest definition
against libvirt's schema. `vmware` was tested only against VMware's simulator, `redfish` with emulated machines, and
`ironic` with Ironic's fake hardware. [`xen`](../how-to/xen.md) was tested with Xen in an emulated machine. The `fake`
driver simulates every operation. There are no drivers for XenAPI and Hyper-V,
but you can [write a driver](../how-to/write-a-driver.md).
"""


def drivers():
    """Return the declarations of the built-in drivers that run real guests."""
    names = {one.name for one in loader.offered(driver_loader.GROUP) if one.value.startswith("nova0.")} - {"fake"}
    order = sorted(names, key=lambda name: (name != "libvirt", name))
    return [capabilities.of(driver_loader.find(name, "")) for name in order]


def declared(driver):
    return {LIFECYCLE, *driver.operations, *([VOLUMES] if driver.volume_kind != NO_VOLUMES else [])}


def marked():
    """Return each (driver, operation) that a test claims to prove."""
    found = set()
    for path in TESTS.rglob("test_*.py"):
        for arguments in re.findall(r"pytest\.mark\.supports\(([^)]*)\)", path.read_text()):
            driver, *operations = re.findall(r'"([^"]+)"', arguments)
            found.update((driver, operation) for operation in operations)
    return found


def page():
    every, proven = drivers(), marked()
    labels = {LIFECYCLE: "create, start, stop, reboot, delete", VOLUMES: VOLUMES} | {
        one: one.label for one in Operation
    }
    rows = [
        ["", *(f"`{one.driver}`" for one in every)],
        ["---"] * (len(every) + 1),
        ["`hw_vm_mode`", *(one.vm_mode for one in every)],
        ["image formats", *(", ".join(one.formats) for one in every)],
        ["port kind", *(one.port_kind for one in every)],
    ]
    for name, label in labels.items():
        rows.append(
            [label, *("yes" if name in declared(one) and (one.driver, name) in proven else "no" for one in every)]
        )
    return INTRODUCTION + "\n" + "".join(f"| {' | '.join(row)} |\n" for row in rows)
