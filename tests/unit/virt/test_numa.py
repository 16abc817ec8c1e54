"""Pinned processors, huge pages and cells, on a made-up machine of two cells."""

from __future__ import annotations

import shutil
import subprocess
import xml.etree.ElementTree as ET

import pytest
from msgspec.structs import replace

from nova0.controller.scheduler.request import taken_by
from nova0.host.virt.libvirt.domain import numa
from nova0.host.virt.libvirt.guest_xml import guest_xml
from nova0.objects.errors import NoSpace
from nova0.objects.numa import wanted
from tests.unit.virt.test_guest_xml import FROM_DISK, GOLDEN, INSTANCE, MACHINE

pytestmark = pytest.mark.quick

CELL = """<cell id="{0}"><memory unit="KiB">4194304</memory><pages unit="KiB" size="4">917504</pages>
<pages unit="KiB" size="2048">256</pages><pages unit="KiB" size="1048576">0</pages>
<cpus><cpu id="{1}"/><cpu id="{2}"/><cpu id="{3}"/><cpu id="{4}"/></cpus></cell>"""
CELLS = CELL.format(0, 0, 1, 2, 3) + CELL.format(1, 4, 5, 6, 7)
ALL = {"numa_nodes": "2", "cpu_policy": "dedicated", "mem_page_size": "2MB"}


def machine():
    return numa.cells_of(
        f"<capabilities><host><topology><cells>{CELLS}</cells></topology></host></capabilities>",
        numa.cpu_set("2-7,^4-5"),
    )


def flavor(**specs):
    return replace(INSTANCE.flavor, extra_specs={f"hw:{name}": value for name, value in specs.items()})


def placed(*others, **specs):
    cells = machine()
    numa.take(cells, others)
    return numa.placed(guest_xml(INSTANCE, FROM_DISK, MACHINE), flavor(**specs), wanted(flavor(**specs), {}), cells)


@pytest.mark.covers("S271")
@pytest.mark.supports("libvirt", "numa")
def test_the_text_is_the_golden_one_and_libvirts_schema_accepts_it():
    assert placed(**ALL) == (GOLDEN / "numa.xml").read_text()
    if shutil.which("virt-xml-validate") and shutil.which("xmllint"):
        subprocess.run(["virt-xml-validate", GOLDEN / "numa.xml", "domain"], check=True)


@pytest.mark.parametrize("specs", [{"cpu_policy": "dedicated"}, {"mem_page_size": "large"}, ALL])
def test_no_processor_and_no_page_is_given_twice(specs):
    first = placed(**specs)
    second = placed(first, **specs)
    pins = [{pin.get("cpuset") for pin in ET.fromstring(text).iter("vcpupin")} for text in (first, second)]
    assert pins[0] and not pins[0] & pins[1]
    with pytest.raises(NoSpace, match="cpu_dedicated_set"):
        placed(first, second, **specs)


def test_other_guests_stay_off_dedicated_processors_and_pages_must_be_of_the_size():
    assert '<vcpu cpuset="0,1,4,5">' in placed()
    with pytest.raises(NoSpace):
        placed(mem_page_size="1GB")


@pytest.mark.covers("S083")
def test_the_scheduler_counts_them():
    assert numa.capacity(machine()) == ([{"cpus": 4, "memory_mb": 4096}] * 2, {"PCPU": 4, "HUGE_PAGES_MB": 1024})
    assert taken_by(flavor(**ALL)).resources == {"PCPU": 2, "HUGE_PAGES_MB": 512}
