"""Flavors and images choose a server's CPU topology and address width."""

import pytest
from msgspec.structs import astuple

from nova0.controller.compute import cpu_layout
from nova0.controller.errors import BadRequest
from nova0.objects.flavor import Flavor

pytestmark = pytest.mark.quick
WINDOWS = {"os_type": "windows"}


def layout(extra_specs, properties):
    flavor = Flavor(flavor_id="1", name="big", vcpus=8, memory_mb=512, root_gb=1, extra_specs=extra_specs)
    chosen = cpu_layout.requested(flavor, properties)
    return chosen and astuple(chosen)


@pytest.mark.parametrize(
    ("extra_specs", "properties", "expected"),
    [
        ({}, {}, None),
        ({}, WINDOWS, (1, 8, 1, "", 0)),
        ({"hw:numa_nodes": "2"}, WINDOWS, (2, 4, 1, "", 0)),
        ({"hw:cpu_threads": "2"}, WINDOWS, (1, 4, 2, "", 0)),
        ({"hw:cpu_sockets": "8"}, WINDOWS, None),
        ({"hw:cpu_sockets": "1", "hw:cpu_cores": "8"}, {}, (1, 8, 1, "", 0)),
        ({"hw:cpu_sockets": "2"}, {"hw_cpu_sockets": "4", "hw_cpu_threads": "2"}, (2, 2, 2, "", 0)),
        ({"hw:cpu_max_sockets": "4"}, {"hw_cpu_max_sockets": "3"}, (2, 4, 1, "", 0)),
        ({"hw:cpu_cores": "3"}, {}, None),
        ({"hw:maxphysaddr_mode": "passthrough"}, {}, (8, 1, 1, "passthrough", 0)),
        ({}, {"hw_maxphysaddr_mode": "emulate", "hw_maxphysaddr_bits": "42"}, (8, 1, 1, "emulate", 42)),
    ],
)
def test_the_layout_follows_the_flavor_and_the_image(extra_specs, properties, expected):
    assert layout(extra_specs, properties) == expected


@pytest.mark.parametrize(
    ("extra_specs", "properties", "message"),
    [
        ({f"hw:cpu_max_{level}": "1" for level in ("sockets", "cores", "threads")}, {}, "8 vCPUs do not fit"),
        ({}, {"hw_cpu_cores": "-1"}, "hw_cpu_cores: '-1' is not a positive integer"),
        ({"hw:maxphysaddr_mode": "wide"}, {}, "Use passthrough or emulate"),
        ({"hw:maxphysaddr_mode": "emulate"}, {}, "from 32 to 52"),
    ],
)
def test_an_impossible_layout_is_refused(extra_specs, properties, message):
    with pytest.raises(BadRequest, match=message):
        layout(extra_specs, properties)
