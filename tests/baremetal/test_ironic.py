"""The ironic driver against a standalone Ironic whose nodes have the type fake-hardware."""

from __future__ import annotations

import base64
import gzip
import json
import logging
import os
import signal
import sqlite3
import subprocess
import uuid
from contextlib import closing, contextmanager, suppress

import pytest
import requests

from nova0.host.virt.ironic import API_VERSION, IronicDriver, IronicMachine
from nova0.objects.errors import DriverError
from tests.aws.programs import from_pypi
from tests.baremetal.simulated import FLAVOR, IMAGE, BareMetalContract, disks_of, enrolment, states
from tests.ports import free_port
from tests.unit.virt.driver_contract import an_instance
from tests.waiting import wait_until

pytestmark = [pytest.mark.long, pytest.mark.timeout(1200)]
USERNAME, PASSWORD = "nova0", "ironic-Secret-4711"
INTERFACES = ("bios", "boot", "console", "deploy", "firmware", "inspect", "management", "power", "raid", "rescue")
SETTINGS = """[DEFAULT]
auth_strategy = http_basic
http_basic_auth_user_file = {directory}/users
rpc_transport = none
host = localhost
my_ip = 127.0.0.1
state_path = {directory}
enabled_hardware_types = fake-hardware
enabled_network_interfaces = noop
enabled_storage_interfaces = noop
enabled_vendor_interfaces = no-vendor
{interfaces}
[api]
host_ip = 127.0.0.1
port = {port}
[conductor]
automated_clean = false
[database]
connection = sqlite:///{directory}/ironic.sqlite
[dhcp]
dhcp_provider = none
[oslo_concurrency]
lock_path = {directory}
"""


class Ironic:
    def __init__(self, directory):
        self.directory, port, programs = directory, free_port(), from_pypi("ironic", "ironic==39.0.0")
        self.url, self.log, self._count = f"http://127.0.0.1:{port}/v1", directory / "ironic.log", 0
        interfaces = "\n".join(f"enabled_{name}_interfaces = fake" for name in INTERFACES)
        (directory / "ironic.conf").write_text(SETTINGS.format(directory=directory, port=port, interfaces=interfaces))
        hashing = f"import bcrypt; print(bcrypt.hashpw(b'{PASSWORD}', bcrypt.gensalt(4)).decode())"
        hashed = subprocess.check_output([programs / "python", "-c", hashing], text=True)
        (directory / "users").write_text(f"{USERNAME}:{hashed}")
        settings = ("--config-file", directory / "ironic.conf")
        subprocess.run([programs / "ironic-dbsync", *settings, "create_schema"], check=True)
        with open(self.log, "w") as log:
            self.process = subprocess.Popen([programs / "ironic", *settings], stdout=log, stderr=log, process_group=0)

    def call(self, method, path, body=None):
        def unless_locked():
            headers = {"X-OpenStack-Ironic-API-Version": API_VERSION}
            answer = requests.request(method, self.url + path, json=body, headers=headers, auth=(USERNAME, PASSWORD))
            return answer.status_code != 409 and [answer]

        (answer,) = wait_until(unless_locked)
        assert answer.ok, answer.text
        return answer.json() if answer.content else None

    def is_up(self):
        assert self.process.poll() is None, self.log.read_text()
        with suppress(requests.ConnectionError):
            return self.call("GET", "/drivers")["drivers"]

    def provision(self, id, target, reaches):
        self.call("PUT", f"/nodes/{id}/states/provision", {"target": target})
        wait_until(lambda: self.call("GET", f"/nodes/{id}")["provision_state"] == reaches, reaches)

    @contextmanager
    def failing(self, state, instead):
        """Make every node that reaches a state enter another one, because fake-hardware itself never fails."""
        with closing(sqlite3.connect(self.directory / "ironic.sqlite", timeout=60)) as database:
            database.execute(
                f"CREATE TRIGGER failure AFTER UPDATE ON nodes WHEN new.provision_state = '{state}' BEGIN UPDATE nodes "
                f"SET provision_state = '{instead}', last_error = 'disk error' WHERE id = new.id; END"
            )
            try:
                yield
            finally:
                database.execute("DROP TRIGGER failure")

    def node(self, number=1, **changes):
        """Create an available node, and return its ID and an enrolment for it."""
        id = self.call("POST", "/nodes", {"driver": "fake-hardware", "properties": {"cpus": "8"}})["uuid"]
        self._count += 1
        self.call("POST", "/ports", {"node_uuid": id, "address": f"52:54:00:00:00:{self._count:02x}"})
        self.call("PUT", f"/nodes/{id}/states/power", {"target": "power off"})
        self.provision(id, "manage", "manageable")
        self.provision(id, "provide", "available")
        values = {"url": f"{self.url}/nodes/{id}", "username": USERNAME, "password": PASSWORD}
        return id, enrolment(number, **values | changes)


@pytest.fixture(scope="module")
def ironic(tmp_path_factory):
    made = Ironic(tmp_path_factory.mktemp("ironic"))
    try:
        wait_until(made.is_up, made.log.read_text, timeout_s=600, interval_s=1)
        yield made
    finally:
        os.killpg(made.process.pid, signal.SIGKILL)
        made.process.wait()


@pytest.fixture
def empty(tmp_path, caplog):
    caplog.set_level(logging.DEBUG)
    made = IronicDriver("lab1", "c1", tmp_path, address="127.0.0.1")
    made.open()
    yield made
    made.close()
    assert not [record for record in caplog.get_records("call") if PASSWORD in record.getMessage()]


@pytest.fixture
def node_id(empty, ironic):
    id, wanted = ironic.node()
    assert empty.nodes().add(wanted).cpus == 8
    return id


def deploy(driver):
    instance = an_instance(flavor=FLAVOR)
    driver.define(instance, disks_of(instance, driver.state_dir))
    return instance.uuid


@pytest.mark.supports("ironic", "lifecycle")
class TestContract(BareMetalContract):
    @pytest.fixture
    def driver(self, empty, ironic):
        for number in (1, 2):
            empty.nodes().add(ironic.node(number)[1])
        return empty


@pytest.mark.covers("S244")
@pytest.mark.supports("ironic", "config_drive")
def test_ironic_gets_the_image_and_the_config_drive_and_cleans_the_node(empty, ironic, node_id, monkeypatch):
    send, downloaded = IronicMachine._send, []

    def download_first(machine, method, path, body=None):
        if path == "/states/provision" and body["target"] == "active":  # fake-hardware downloads nothing itself.
            source = ironic.call("GET", f"/nodes/{node_id}")["instance_info"]["image_source"]
            downloaded.append(requests.get(source).content)
        return send(machine, method, path, body)

    monkeypatch.setattr(IronicMachine, "_send", download_first)
    server = deploy(empty)
    node = ironic.call("GET", f"/nodes/{node_id}")
    assert (node["provision_state"], node["instance_uuid"], downloaded) == ("active", server, [IMAGE])
    with closing(sqlite3.connect(ironic.directory / "ironic.sqlite")) as database:  # The API hides the config drive.
        (stored,) = database.execute("SELECT instance_info FROM nodes WHERE uuid = ?", (node_id,)).fetchone()
    drive = gzip.decompress(base64.b64decode(json.loads(stored)["configdrive"]))
    assert b"config-2" in drive and server.encode() in drive

    before = len(ironic.log.read_text())
    empty.remove(server)
    wait_until(lambda: states(empty) == ["available"], empty.troubles)
    node = ironic.call("GET", f"/nodes/{node_id}")
    assert (node["provision_state"], node["instance_uuid"], node["power_state"]) == ("available", None, "power off")
    assert f"Node {node_id} cleaning complete" in ironic.log.read_text()[before:]


def test_a_node_in_maintenance_fails_the_deploy_and_is_quarantined_until_it_is_cleaned(empty, ironic, node_id):
    ironic.call("PUT", f"/nodes/{node_id}/maintenance", {"reason": "a broken fan"})
    with pytest.raises(DriverError, match=r"deploying with Ironic: Ironic answered with status 400.*maintenance"):
        deploy(empty)
    wait_until(lambda: states(empty) == ["quarantined"])
    ironic.call("DELETE", f"/nodes/{node_id}/maintenance")
    empty.nodes().wipe("node1")
    wait_until(lambda: states(empty) == ["available"], empty.troubles)
    node = ironic.call("GET", f"/nodes/{node_id}")
    assert (node["instance_uuid"], node["instance_info"]) == (None, {})
    assert empty.find(deploy(empty))


def test_a_failed_deploy_is_cleaned_and_failed_cleaning_quarantines_the_node(empty, ironic, node_id):
    with ironic.failing("active", "deploy failed"), pytest.raises(DriverError, match="'deploy failed': disk error"):
        deploy(empty)
    with ironic.failing("available", "clean failed"):
        wait_until(lambda: states(empty) == ["quarantined"])
    assert empty.nodes().describe()[0].error.endswith("'clean failed': disk error")
    empty.nodes().wipe("node1")
    wait_until(lambda: states(empty) == ["available"], empty.troubles)
    assert ironic.call("GET", f"/nodes/{node_id}")["provision_state"] == "available"


@pytest.mark.parametrize("instance", [str(uuid.uuid4()), None], ids=["with an instance", "without one"])
def test_a_node_that_another_client_has_deployed_is_left_alone(empty, ironic, node_id, instance):
    if instance:
        ironic.call("PATCH", f"/nodes/{node_id}", [{"op": "add", "path": "/instance_uuid", "value": instance}])
    ironic.provision(node_id, "active", "active")
    with pytest.raises(DriverError, match="another client of Ironic uses the node"):
        deploy(empty)
    wait_until(lambda: states(empty) == ["quarantined"])
    node = ironic.call("GET", f"/nodes/{node_id}")
    assert (node["provision_state"], node["instance_uuid"]) == ("active", instance)


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"password": "wrong"}, "rejected the user name or password"),
        ({"url": "http://127.0.0.1:{free}/v1/nodes/x"}, "Ironic is unreachable"),
        ({"url": "{ironic}/nodes/missing"}, "status 404"),
        ({"url": "{ironic}/nodes"}, "give the URL of one node"),
        ({"ramdisk_address": "192.0.2.1/24"}, "does not support --ramdisk-address"),
    ],
)
def test_a_bad_enrolment_is_refused_with_its_reason(empty, ironic, changes, reason):
    changes = {name: value.format(free=free_port(), ironic=ironic.url) for name, value in changes.items()}
    with pytest.raises(DriverError, match=f"cannot enrol node node1: .*{reason}"):
        empty.nodes().add(ironic.node(**changes)[1])
    assert states(empty) == []
