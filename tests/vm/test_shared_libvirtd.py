"""A libvirtd that others use too: nova0 uses it as it is and touches nothing that is not its cluster's."""

import dataclasses
import re
import stat
import uuid
import xml.etree.ElementTree as ET
from pathlib import Path

import libvirt
import pytest

from nova0.host.virt.libvirt.driver import LibvirtDriver
from nova0.host.virt.libvirt.own_daemon import OwnDaemon
from nova0.objects.errors import DriverError, InstanceNotFound
from tests.timing import also_timed
from tests.vm.guests import disks, instance, wait_for
from tests.vm.networks import CLUSTER

pytestmark = pytest.mark.root

FOREIGN = """<domain type='qemu'><name>theirs</name><uuid>{uuid}</uuid><memory unit='MiB'>64</memory><vcpu>1</vcpu>
<os><type arch='x86_64'>hvm</type></os><devices><emulator>/usr/bin/qemu-system-x86_64</emulator></devices></domain>"""


@pytest.fixture(scope="module")
def uri(host):
    """A daemon somebody else started."""
    daemon = OwnDaemon(host.name, host.state_dir)
    daemon.without_kvm = True
    with host.inside():
        daemon.start()
    return daemon.uri


@pytest.fixture
def driver(host, uri, tmp_path):
    made = LibvirtDriver(host.name, CLUSTER, tmp_path, connection_uri=uri, virt_type="qemu")
    made.open()
    yield made
    for guest in made.found():
        made.remove(guest.uuid)
    made.close()


@pytest.fixture
def theirs(uri):
    conn = libvirt.open(uri)
    domain = conn.defineXML(FOREIGN.format(uuid=uuid.uuid4()))
    domain.create()
    yield domain
    domain.destroy()
    domain.undefine()
    conn.close()


def test_the_daemon_given_is_used_and_none_is_started(driver, tmp_path):
    assert driver.connection.uses_own is False
    assert not (tmp_path / "libvirt").exists()
    assert driver.host_state().hypervisor_type == "QEMU"


def test_a_guest_of_others_is_neither_seen_nor_touched(driver, theirs, host, tiny_image):
    known = theirs.UUIDString()
    assert driver.found() == [] and driver.find(known) is None
    driver.remove(known)
    for act in (driver.start, driver.cut_power, driver.shut_down, driver.reset, driver.pause):
        with pytest.raises(InstanceNotFound):
            act(known)
    same = instance(9, uuid=known)
    with pytest.raises(DriverError, match="does not belong to this cluster"):
        driver.define(same, disks(host, same, tiny_image))
    assert theirs.state()[0] == libvirt.VIR_DOMAIN_RUNNING


def test_a_guest_of_another_cluster_is_a_guest_of_others(driver, host, uri, tmp_path, tiny_image):
    mine = instance(10)
    driver.define(mine, disks(host, mine, tiny_image))
    other = LibvirtDriver(host.name, "another", tmp_path / "o", connection_uri=uri, virt_type="qemu")
    other.open()
    try:
        assert other.found() == [] and other.find(mine.uuid) is None
        other.remove(mine.uuid)
    finally:
        other.close()
    assert [guest.uuid for guest in driver.found()] == [mine.uuid]


@pytest.mark.covers("S273", "S274")
def test_a_definition_that_libvirt_refuses_says_so_in_its_words_and_remove_cleans_up(driver, host, tiny_image):
    bad = instance(11)
    bad.image.properties.update(hw_machine_type="no-such-board")
    its = dataclasses.replace(disks(host, bad, tiny_image), directory=driver.state_dir / "instances" / bad.uuid)
    with pytest.raises(DriverError, match=f"{host.name}: defining {bad.domain_name}: XML error"):
        driver.define(bad, its)
    assert its.directory.exists()
    driver.remove(bad.uuid)
    assert driver.found() == [] and not its.directory.exists()


def test_a_server_made_again_on_the_same_base_keeps_its_disk(driver, host, tiny_image):
    made = instance(12)
    its = disks(host, made, tiny_image)
    driver.define(made, its)
    before = (its.directory / "disk.qcow2").stat().st_ino
    driver.define(made, its)
    assert (its.directory / "disk.qcow2").stat().st_ino == before


@pytest.mark.covers("S276")
@also_timed
def test_a_guest_that_was_started_runs_and_reaches_its_login_line_small_and_soon(driver, host, tiny_image, timed):
    assert tiny_image.total_bytes < 21_000_000  # with the guest agent and its glib
    made = instance(13)
    driver.define(made, disks(host, made, tiny_image))
    driver.start(made.uuid)
    assert int(driver.find(made.uuid).power_state) == 1
    log = wait_for(driver, made.uuid, "login:")
    _is_closed(driver, made.uuid)
    seconds = float(log.split("up after ")[1].split()[0])
    print(f"login line after {seconds} s of the guest's own time")
    if timed:
        assert seconds < 60  # about 3 on an idle machine; the promise is held by the benchmark


def _is_closed(driver, uuid):
    """Its screen is a socket for the hypervisor's user alone, and so are its files; nothing of it is on TCP."""
    text = driver.on_guest("looking at", uuid, lambda domain: domain.XMLDesc())
    graphics = ET.fromstring(text).find("devices/graphics")
    screen = Path(graphics.find("listen").get("socket"))
    assert stat.S_ISSOCK(screen.lstat().st_mode) and graphics.get("port") is None
    for path in screen.parent.iterdir():
        assert stat.S_IMODE(path.lstat().st_mode) == 0o600, path
    assert stat.S_IMODE(screen.parent.stat().st_mode) == 0o700


def test_a_guest_with_its_screen_on_tcp_has_a_socket_from_its_next_start_on(driver, host, tiny_image):
    made = instance(15)
    driver.define(made, disks(host, made, tiny_image))
    tcp = '<graphics type="vnc" port="-1" autoport="yes" listen="127.0.0.1"/>'

    def as_before(conn):
        text = conn.lookupByUUIDString(made.uuid).XMLDesc()
        conn.defineXML(re.sub("<graphics.*?</graphics>", tcp, text, flags=re.DOTALL))

    driver._call("defining as before", as_before)
    driver.start(made.uuid)
    driver.close()
    driver.open()
    assert "127.0.0.1" in driver.on_guest("looking at", made.uuid, lambda domain: domain.XMLDesc()), "it runs on"
    driver.reset(made.uuid)
    _is_closed(driver, made.uuid)


def test_a_sweep_takes_our_guests_and_leaves_the_daemon_that_was_there(driver, theirs, host, tiny_image):
    made = instance(14)
    driver.define(made, disks(host, made, tiny_image))
    driver.start(made.uuid)
    assert driver.sweep() == [f"guest {made.uuid}"]
    driver.open()
    assert driver.found() == [] and theirs.state()[0] == libvirt.VIR_DOMAIN_RUNNING
