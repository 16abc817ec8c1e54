"""The lxc and uml drivers keep the driver contract with real guests, and confine them."""

import io
import os
import signal
import tarfile
from contextlib import suppress
from pathlib import Path

import gevent
import pytest
from gevent.queue import Queue
from msgspec.structs import replace

from nova0.host.virt.driver import GuestDisks
from nova0.host.virt.driver_loader import load_driver
from nova0.host.virt.supervised import machine
from nova0.host.virt.supervised.shutdown import shut_down_all
from nova0.objects.errors import DriverError, ImageUnusable, NotSupported
from nova0.objects.flavor import Flavor
from nova0.objects.states import ConsoleKind, PowerState
from tests.unit.host import lab
from tests.unit.virt.driver_contract import DriverContract, an_instance
from tests.vm import uml_kernel
from tests.vm.guests import wait_for
from tests.waiting import wait_until

pytestmark = pytest.mark.root
FLAVOR = Flavor(flavor_id="1", name="small", vcpus=1, memory_mb=64, root_gb=1)


def with_files(image, target, files):
    """Write a copy of a tar archive with more members, each a TarInfo and its content."""
    target.write_bytes(image.read_bytes())
    with tarfile.open(target, "a") as archive:
        for member, content in files:
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    return target


class Supervised(DriverContract):
    name = mode = ""
    obeys_shutdown_s = 60.0

    @pytest.fixture
    def driver(self, tmp_path, root_filesystems):
        self.image = root_filesystems[self.mode]
        yield (driver := load_driver(self.name, "lab1", "contract", tmp_path)[0])
        driver.close()
        load_driver(self.name, "lab1", "contract", tmp_path)[0].sweep()
        assert list((tmp_path / self.name).iterdir()) == []

    def instance(self, number=1, generation=1):
        return an_instance(number, generation, flavor=FLAVOR)

    def disks(self, instance, tmp_path):
        return GuestDisks(directory=tmp_path / "instances" / instance.uuid, base=self.image, base_format="raw")

    def booted(self, driver, tmp_path, instance=None):
        instance = instance or self.instance()
        driver.define(instance, self.disks(instance, tmp_path))
        driver.start(instance.uuid)
        wait_for(driver, instance.uuid, "login:")
        return instance

    def test_a_shutdown_request_returns_at_once_and_the_guest_obeys(self, driver, tmp_path):
        uuid, events = self.booted(driver, tmp_path).uuid, Queue()
        driver.on_event = events.put
        driver.shut_down(uuid)
        assert events.get(timeout=60).kind == "stopped"
        assert self.state(driver, uuid) == PowerState.SHUTDOWN

    def test_a_shutdown_of_the_machine_lets_a_paused_guest_shut_down_too(self, driver, tmp_path):
        uuids, events = [self.booted(driver, tmp_path, self.instance(number)).uuid for number in (1, 2)], []
        driver.pause(uuids[1])
        driver.on_event = events.append
        shut_down_all(driver, 120)
        assert {one.uuid for one in events if one.kind == "stopped" and one.by_guest} == set(uuids)

    def test_a_guest_outlives_the_agent_and_dies_with_its_monitor(self, driver, tmp_path):
        uuid, events = self.booted(driver, tmp_path).uuid, Queue()
        driver.pause(uuid)
        driver.close()
        later = load_driver(self.name, "lab1", "contract", tmp_path)[0]
        assert self.state(later, uuid) == PowerState.PAUSED
        assert load_driver(self.name, "lab1", "other", tmp_path)[0].found() == []
        later.unpause(uuid)
        console = later.consoles().open(uuid, ConsoleKind.SERIAL)
        console.send(b"somebody\n")
        seen = b""
        with gevent.Timeout(60):
            while b"Password" not in seen:
                seen += console.recv()
        console.close()

        later.on_event, monitor = events.put, later.guest(uuid).monitor
        family = [monitor]
        while child := machine.child_of(family[-1]):
            family.append(child)
        os.kill(monitor, signal.SIGKILL)
        assert events.get(timeout=60).kind == "crashed" and "killed" in later.find(uuid).exits.failure
        wait_until(lambda: not any(Path(f"/proc/{pid}/fd/0").exists() for pid in family), "the guest has ended")
        later.start(uuid)
        wait_for(later, uuid, "login:", times=2)
        later.close()


@pytest.mark.covers("S249")
@pytest.mark.supports("lxc", "lifecycle", "pause", "console_log", "serial_console")
class TestLxc(Supervised):
    name, mode = "lxc", "exe"

    def test_each_container_has_its_own_ids(self, driver, tmp_path):
        maps = []
        for number in (1, 2):
            guest = driver.guest(self.booted(driver, tmp_path, self.instance(number)).uuid)
            init = machine.child_of(machine.child_of(machine.child_of(guest.monitor)))
            inside, outside, count = map(int, Path(f"/proc/{init}/uid_map").read_text().split())
            assert inside == 0 and Path(f"/proc/{init}/root/etc/passwd").stat().st_uid == outside > 65535
            maps.append(set(range(outside, outside + count)))
        assert maps[0].isdisjoint(maps[1])

    def test_an_archive_cannot_write_outside_its_disk(self, driver, tmp_path):
        (outside := tmp_path / "outside").mkdir()
        outside.chmod(0o777)
        link = tarfile.TarInfo("escape")
        link.type, link.linkname = tarfile.SYMTYPE, str(outside)
        members = [(link, b""), (tarfile.TarInfo("escape/file"), b"x"), (tarfile.TarInfo(f"../..{outside}/b"), b"x")]
        self.image = with_files(self.image, tmp_path / "bad.tar", members)
        with pytest.raises(ImageUnusable, match=r"lab1: defining .*: unpacking the root file system"):
            self.defined(driver, tmp_path)
        assert list(outside.iterdir()) == [] and driver.found() == []
        assert list((tmp_path / "lxc").glob("*/*.img")) == []

    def test_a_wrong_image_is_refused_with_the_step(self, driver, tmp_path, root_filesystems):
        whole, self.image = self.image.read_bytes(), root_filesystems["uml"]
        with pytest.raises(ImageUnusable, match="unpacking the root file system: the image is not a tar archive"):
            self.defined(driver, tmp_path)
        self.image = tmp_path / "cut.tar"
        self.image.write_bytes(whole[:100_000])
        with pytest.raises(ImageUnusable, match=r"unpacking the root file system: .*Unexpected EOF"):
            self.defined(driver, tmp_path)

    def test_an_image_without_init_fails_at_its_start(self, driver, tmp_path):
        with tarfile.open(self.image) as source, tarfile.open(path := tmp_path / "no-init.tar", "w:gz") as copy:
            for member in source:
                if member.name != "sbin/init":
                    copy.addfile(member, source.extractfile(member))
        self.image = path
        with pytest.raises(DriverError, match=r"starting guest .*/sbin/init"):
            driver.start(self.defined(driver, tmp_path).uuid)


@pytest.mark.covers("S250")
@pytest.mark.supports("uml", "lifecycle", "pause", "console_log", "serial_console")
class TestUml(Supervised):
    name, mode = "uml", "uml"

    @pytest.fixture(autouse=True)
    def _usable_kernel(self):
        uml_kernel.require()

    def test_the_kernel_runs_as_its_own_user_without_the_hosts_files_and_network(self, driver, tmp_path):
        guest = driver.guest(self.booted(driver, tmp_path).uuid)
        shell = machine.child_of(guest.monitor)
        kernel = Path("/proc", Path(f"/proc/{shell}/task/{shell}/children").read_text().split()[-1])
        status = dict(line.split(":\t", 1) for line in (kernel / "status").read_text().splitlines() if ":\t" in line)
        assert status["Uid"].split() == [str(driver.first_id_of(guest))] * 4
        assert int(status["CapEff"], 16) == 0 and status["NoNewPrivs"] == "1"
        assert (kernel / "ns/net").readlink() != Path("/proc/self/ns/net").readlink()
        assert not {"etc", "home", "root", "var", "run"} & {path.name for path in (kernel / "root").iterdir()}

    def test_a_kernel_panic_is_a_failure_and_a_power_cut_is_not(self, driver, tmp_path):
        guest = driver.guest(self.booted(driver, tmp_path).uuid)
        driver.cut_power(guest.uuid)
        assert not driver.find(guest.uuid).exits.failure
        driver.start(guest.uuid)
        with suppress(DriverError):  # The kernel may die before it answers.
            driver._mconsole(guest, "sysrq c")
        assert guest.off.wait(60) and "its kernel panicked" in driver.find(guest.uuid).exits.failure

    def test_a_flavor_with_several_cpus_is_refused(self, driver, tmp_path):
        instance = replace(self.instance(), flavor=replace(FLAVOR, vcpus=2))
        with pytest.raises(DriverError, match="only one CPU"):
            driver.define(instance, self.disks(instance, tmp_path))

    def test_a_deleted_tap_is_reported_and_only_its_port_can_be_attached(self, driver, tmp_path):
        [port] = lab.an_instance().ports
        instance = replace(self.instance(), ports=(port,))
        driver.define(instance, self.disks(instance, tmp_path))
        [problem] = driver.mend(instance.uuid, [port.tap])
        assert "no network" in problem and port.tap in problem
        driver.attach_interface(instance, port)
        with pytest.raises(NotSupported, match="the uml driver cannot attach an interface"):
            driver.attach_interface(instance, replace(port, id="0badc0de-1111-4222-8333-444444444444"))
