"""The redfish driver against the known deviations of vendors' BMCs, and the ironic driver against temporary errors."""

import gevent
import pytest

from nova0.host.virt import ironic as ironic_driver
from nova0.host.virt.baremetal import machine as machine_module
from nova0.host.virt.baremetal.http_server import HttpServer
from nova0.host.virt.baremetal.machine import MachineError
from nova0.host.virt.ironic import IronicMachine
from nova0.host.virt.redfish import boot_iso
from nova0.host.virt.redfish.driver import RedfishMachine
from tests.baremetal.mock_servers import SYSTEM, MockBmc, MockIronic
from tests.baremetal.simulated import enrolment
from tests.waiting import wait_until

ERASED = 2
DRIVE = {"CapacityBytes": 1 << 40, "Protocol": "SAS"}


@pytest.fixture
def bmc():
    yield (server := MockBmc())
    server.stop()


@pytest.fixture
def redfish(bmc, tmp_path, monkeypatch):
    """Return a machine whose ramdisk reports two erased disks at once."""
    monkeypatch.setattr(RedfishMachine, "_wait", lambda *_: ERASED)
    (tmp_path / boot_iso.NAME).write_bytes(boot_iso.PLACEHOLDER)
    return RedfishMachine(enrolment(1, url=bmc.url + SYSTEM), HttpServer("127.0.0.1", 0), tmp_path)


def wipe_and_start_twice(machine, bmc):
    machine.identify(is_new=True)
    machine.wipe(1)
    assert (bmc.power, any(bmc.media.values())) == ("Off", False)
    for on in (True, False, True):
        machine.set_power(on=on)
    assert bmc.starts == ["Cd", "Hdd", "Hdd"]


@pytest.mark.parametrize(
    "quirk",
    [
        "needs all fields",
        "resets the mode",
        "read-only mode",
        "no Continuous",
        "first slot refuses",
        "refuses what it has done",
    ],
)
def test_a_machine_boots_the_cd_once_and_then_its_disk_despite_a_quirk(redfish, bmc, quirk):
    bmc.quirks.add(quirk)
    wipe_and_start_twice(redfish, bmc)


@pytest.mark.parametrize("failures", [{"POST Insert": [500] * 4}, {"POST Reset": [409, 409]}, {"PATCH /1": [503] * 7}])
def test_a_temporary_refusal_is_repeated(redfish, bmc, failures):
    bmc.failures = failures
    wipe_and_start_twice(redfish, bmc)
    assert not any(failures.values())


def test_a_legacy_override_is_switched_to_uefi(redfish, bmc):
    bmc.boot["Mode"] = "Legacy"
    wipe_and_start_twice(redfish, bmc)


def test_a_machine_that_stays_in_legacy_mode_is_not_started(redfish, bmc):
    bmc.boot["Mode"] = "Legacy"
    bmc.quirks.add("read-only mode")
    with pytest.raises(MachineError, match="switch the machine to UEFI"):
        redfish.wipe(1)
    assert bmc.starts == []


def test_only_an_idrac_that_boots_from_standard_virtual_media_is_accepted(redfish, bmc):
    bmc.manufacturer, bmc.firmware = "Dell Inc.", "5.10.50.00"
    for action in (lambda: redfish.identify(is_new=True), lambda: redfish.wipe(1)):
        with pytest.raises(MachineError, match=r"iDRAC \(firmware 5.10.50.00\) cannot boot from virtual media"):
            action()
    bmc.firmware = "7.00.00.00"
    wipe_and_start_twice(RedfishMachine(redfish.enrolment, redfish.http, redfish.directory), bmc)


def test_a_power_change_that_is_always_refused_fails_with_the_reason(redfish, bmc, option):
    option("power_timeout_s", 1, "baremetal")
    bmc.failures = {"POST Reset": [409] * 1000}
    with pytest.raises(MachineError, match=r"powering on: the BMC answered with status 409.*tried for 1 s"):
        redfish.set_power(on=True)


@pytest.mark.parametrize(
    ("drives", "volumes", "listed"),
    [
        ([DRIVE] * 3, [], 3),
        ([DRIVE] * 4, [[0, 1]], 3),
        ([DRIVE] * 4, [[0, 1], [2, 3]], 2),
        ([DRIVE] * 4, [[]], 1),
        ([DRIVE, DRIVE, DRIVE | {"Protocol": "USB"}, DRIVE | {"Status": {"State": "Absent"}}], [], 2),
    ],
)
def test_a_wipe_fails_if_the_bmc_lists_more_disks_than_were_erased(redfish, bmc, option, drives, volumes, listed):
    bmc.drives, bmc.volumes = drives, volumes
    if listed > ERASED:
        with pytest.raises(MachineError, match=f"the BMC lists {listed} disks, but only {ERASED} were erased"):
            redfish.wipe(1)
        assert bmc.power == "Off"
        option("compare_wipe_with_bmc", False, "baremetal")
    redfish.wipe(1)
    assert redfish.count_disks() == listed


@pytest.fixture
def ironic(monkeypatch):
    monkeypatch.setattr(ironic_driver, "LOCK_TIMEOUT_S", 0)  # Each error reaches the code that waits.
    yield (server := MockIronic())
    server.stop()


@pytest.fixture
def node(ironic, tmp_path):
    return IronicMachine(enrolment(1, url=f"{ironic.url}/v1/nodes/1"), HttpServer("127.0.0.1", 0), tmp_path)


@pytest.mark.parametrize("request_", ["GET /1", "PATCH /1", "PUT /provision", "PUT /power"])
def test_a_busy_ironic_does_not_fail_a_wipe(node, ironic, request_):
    ironic.failures = {request_: [503, 503]}
    node.wipe(0)
    assert (ironic.state, ironic.power, ironic.cleanings) == ("available", "power off", 1)


def test_a_cleaning_whose_start_was_not_confirmed_runs_once(node, ironic):
    ironic.loses_next_answer = True
    node.wipe(0)
    assert (ironic.state, ironic.cleanings) == ("available", 1)


def test_a_restart_of_ironic_does_not_fail_a_wipe(node, ironic, monkeypatch):
    ironic.cleaning_reads, send, refused = 1000, node._send, []

    def counting(*arguments):
        try:
            return send(*arguments)
        except machine_module.MachineError as error:
            refused.append(error)
            raise

    monkeypatch.setattr(node, "_send", counting)
    wipe = gevent.spawn(node.wipe, 0)
    wait_until(lambda: ironic.cleanings)
    ironic.stop()
    wait_until(lambda: refused)
    ironic.cleaning_reads = 1
    ironic.start(int(ironic.url.rpartition(":")[2]))
    wipe.get(timeout=60)
    assert (ironic.state, ironic.cleanings) == ("available", 1)


def test_a_permanent_error_of_ironic_ends_a_wipe(node, ironic):
    ironic.failures = {"PUT /provision": [403]}
    with pytest.raises(MachineError, match="status 403"):
        node.wipe(0)
