"""The redfish driver against the fake systems of sushy-tools. tests/vm/test_bare_metal.py runs the real ramdisk."""

from __future__ import annotations

import hashlib
import logging
import uuid
from pathlib import Path

import gevent
import pytest
import requests

from nova0.host.virt.redfish import boot_iso
from nova0.host.virt.redfish.driver import RedfishDriver, RedfishMachine
from nova0.objects.errors import DriverError
from tests.baremetal.simulated import FLAVOR, IMAGE, BareMetalContract, disks_of, enrolment, states
from tests.baremetal.sushy_tools import PASSWORD, USERNAME, Emulator
from tests.ports import free_port
from tests.unit.virt.driver_contract import an_instance
from tests.waiting import wait_until

pytestmark = pytest.mark.long
SYSTEMS = [str(uuid.uuid4()) for _ in range(2)]


@pytest.fixture(scope="module")
def bmc(tmp_path_factory):
    systems = [
        {"uuid": id, "name": id[:8], "power_state": "Off", "nics": [{"mac": f"52:54:00:00:00:0{number}"}]}
        for number, id in enumerate(SYSTEMS, 1)
    ]
    settings = {"SUSHY_EMULATOR_FAKE_DRIVER": True, "SUSHY_EMULATOR_FAKE_SYSTEMS": systems}
    made = Emulator(tmp_path_factory.mktemp("bmc"), settings)
    try:
        wait_until(lambda: "Running on" in made.log.read_text(), made.log.read_text)
        yield made
    finally:
        made.close()


def node(bmc, number=1, **changes):
    url = f"{bmc.url}/redfish/v1/Systems/{SYSTEMS[number - 1]}"
    values = {"url": url, "username": USERNAME, "password": PASSWORD, "ca_file": str(bmc.certificate)}
    return enrolment(number, **values | changes)


def read(bmc, path=""):
    return requests.get(node(bmc).url + path, auth=(USERNAME, PASSWORD), verify=bmc.certificate).json()


@pytest.fixture
def ramdisk(monkeypatch):
    """Act as the ramdisk, because fake systems run nothing. Return the messages that it sends for each action."""
    messages = {"deploy": ["step writing the image", "alive", "done 2"], "wipe": ["done 2"]}
    wait = RedfishMachine._wait

    def boot(machine, job, deadline, check):
        medium = requests.get(machine._drives()[0].image).text
        options = dict(word.split("=") for word in medium.split())
        script = requests.get(f"{options['nova0_url']}/job").content
        assert hashlib.sha256(script).hexdigest() == options["nova0_sha256"] and machine.is_on()
        action = script.decode().split()[0].removeprefix("action=")
        if action == "deploy":
            assert requests.get(f"{options['nova0_url']}/image").content == IMAGE
        for message in messages[action]:
            requests.post(f"{options['nova0_url']}/message", message)
        return wait(machine, job, deadline, check)

    monkeypatch.setattr(RedfishMachine, "_wait", boot)
    return messages


@pytest.fixture
def empty(tmp_path: Path, ramdisk, caplog):
    caplog.set_level(logging.DEBUG)
    (tmp_path / "baremetal").mkdir()
    (tmp_path / "baremetal" / boot_iso.NAME).write_bytes(boot_iso.PLACEHOLDER)
    made = RedfishDriver("lab1", "c1", tmp_path, address="127.0.0.1")
    made.open()
    yield made
    made.close()
    assert not [record for record in caplog.get_records("call") if PASSWORD in record.getMessage()]


class TestContract(BareMetalContract):
    @pytest.fixture
    def driver(self, empty, bmc):
        for number in (1, 2):
            empty.nodes().add(node(bmc, number))
        return empty


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"password": "wrong"}, "rejected the user name or password"),
        ({"ca_file": ""}, "certificate is not trusted"),
        ({"url": "https://127.0.0.1:{free}"}, "the BMC is unreachable"),
        ({"url": "{bmc}"}, "does not have exactly one system"),
        ({"url": "{bmc}/redfish/v1/Systems/missing"}, "status 404"),
        ({"url": "{bmc}/redfish/v1/Systems"}, "answer is not usable"),
    ],
)
def test_a_bad_enrolment_is_refused_with_its_reason(empty, bmc, changes, reason):
    changes = {name: value.format(free=free_port(), bmc=bmc.url) for name, value in changes.items()}
    with pytest.raises(DriverError, match=f"cannot enrol node node1: .*{reason}"):
        empty.nodes().add(node(bmc, **changes))
    assert states(empty) == []


def test_enrolling_only_reads_and_needs_the_ramdisk(empty, bmc, tmp_path):
    before = len(bmc.log.read_text())
    assert empty.nodes().add(node(bmc, ca_file="", insecure=True)).mac == "52:54:00:00:00:01"
    requests_sent = bmc.log.read_text()[before:]
    assert "GET " in requests_sent and "POST " not in requests_sent and "PATCH " not in requests_sent
    (tmp_path / "baremetal" / boot_iso.NAME).unlink()
    with pytest.raises(DriverError, match="run `nova0 node build`"):
        empty.nodes().add(node(bmc, 2))


@pytest.mark.parametrize(
    ("messages", "reason"),
    [
        (["step writing the image", "failed I/O error"], "writing the image: I/O error"),
        (["step writing the image", "done many"], "writing the image: the ramdisk sent an invalid message"),
        ([], "booting the ramdisk: no message for 1 s"),
    ],
)
def test_a_failed_deploy_leaves_the_machine_off_without_a_cd(empty, bmc, ramdisk, tmp_path, option, messages, reason):
    option("ramdisk_timeout_s", 1, "baremetal")
    ramdisk["deploy"] = messages
    empty.nodes().add(node(bmc))
    instance = an_instance(flavor=FLAVOR)
    with gevent.Timeout(120), pytest.raises(DriverError, match=f"deploying node node1 failed: {reason}"):
        empty.define(instance, disks_of(instance, tmp_path))
    system = read(bmc)
    assert (system["PowerState"], system["Boot"]["BootSourceOverrideTarget"]) == ("Off", "Hdd")
    assert not read(bmc, "/VirtualMedia/Cd")["Inserted"] and not list((tmp_path / "baremetal/jobs").iterdir())
    wait_until(lambda: states(empty) == ["available"], empty.troubles)
