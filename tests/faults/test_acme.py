"""`nova0 tls` with real controllers and a real ACME server, all on loopback."""

import http.client
import json
import re
import shutil
import signal
import socket
import ssl
import subprocess
import time
from contextlib import closing, suppress

import boto3
import gevent
import pytest

from nova0.cli.cloud.cloud import Cloud
from nova0.controller import tls
from tests import pebble, stores
from tests.aws.clouds import ISOLATED
from tests.faults.lab import boot, tracebacks
from tests.faults.test_controllers import LEASE, leader_among
from tests.faults.test_standby import wait_for_loss
from tests.faults.writers import copied_until
from tests.machine import FakeMachine
from tests.ports import free_port
from tests.stock_client import clients_bin
from tests.waiting import wait_until

pytestmark = [pytest.mark.once, pytest.mark.full]
NAME = "cloud.example.test"
STOCK_CLIENT = """
import socket, sys
from openstackclient.shell import main
resolve = socket.getaddrinfo
socket.getaddrinfo = lambda host, *rest, **more: resolve("127.0.0.1", *rest, **more)
sys.exit(main(sys.argv[1:]))
"""


@pytest.fixture
def ca(tmp_path, request):
    with pebble.running(tmp_path / "ca", **getattr(request, "param", {})) as running:
        yield running


@pytest.fixture
def machine(tmp_path, monkeypatch):
    """Return a factory of machines. This process resolves NAME to loopback."""

    def make(name="lab1", **variables):
        # The default ranges contain the ports of `free_port`.
        made.append(FakeMachine(tmp_path / name, NOVA0_EXPOSED_PORT_RANGES="8000-8499", **variables))
        return made[-1]

    made, resolve = [], socket.getaddrinfo
    for module in (socket, gevent.socket):
        monkeypatch.setattr(
            module, "getaddrinfo", lambda host, *a, **k: resolve("127.0.0.1" if host == NAME else host, *a, **k)
        )
    for name, value in (ISOLATED | {"no_proxy": "*"}).items():
        monkeypatch.setenv(name, value)
    yield make
    for one in made:
        one.kill()
    assert not tracebacks(made)


def up(one, *options, public="127.0.0.1"):
    one.run("up", "--daemon", "--public", public, "--port", one.port, *options)
    return one


def connect(root, port, name=NAME, address="127.0.0.1"):
    """Return a connection that trusts only `root`, and never reconnects."""
    connection = http.client.HTTPConnection(name, int(port))
    connection.auto_open = False
    with socket.create_connection((address, int(port)), 30) as plain:
        connection.sock = ssl.create_default_context(cafile=root).wrap_socket(plain, server_hostname=name)
    return connection


def serial(*where, **more):
    """Return the serial number of the presented certificate, or None if it is not trusted."""
    with suppress(ssl.SSLCertVerificationError, ConnectionError), closing(connect(*where, **more)) as connection:
        return connection.sock.getpeercert()["serialNumber"]


def get(connection, path="/identity/v3", **headers):
    connection.request("GET", path, headers=headers)
    return connection.getresponse().read().decode()


def by_name(one, ca):
    entry = one.entry()
    entry["auth"]["auth_url"] = f"https://{NAME}:{one.port}/identity/v3"
    cloud = Cloud(entry | {"cacert": str(ca.root)})
    cloud.sign_in()
    return cloud


def hosts_in(document):
    return set(re.findall(r"(?:https|wss)://([^:/]+)", json.dumps(document)))


def test_clients_of_either_ca_stay_on_their_own_name(machine, ca):
    image, s3 = free_port(), free_port()
    lab = up(machine(NOVA0_API__API_WORKERS="2", NOVA0_API__OWN_PORTS=f"image:{image},s3:{s3}"))
    url = f"https://{NAME}:{lab.port}"
    assert url in lab.run("tls", "acme", NAME, *ca.by_http).stdout
    assert not pebble.is_listening(ca.http_port) and url in lab.run("ui").stdout
    for cloud, host in ((lab.cloud(), "127.0.0.1"), (by_name(lab, ca), NAME)):
        server = f"/servers/{boot(cloud, 'web')}"
        console = cloud.post(
            "compute", f"{server}/remote-consoles", {"remote_console": {"protocol": "serial", "type": "serial"}}
        )
        shown = [
            console,
            cloud.get("identity", "/auth/catalog"),
            cloud.get("compute", server),
            cloud.get("nova0", "/aws"),
        ]
        assert list(map(hosts_in, shown)) == [{host}] * 4
        assert (b"cacert" in cloud.ask("GET", "nova0", "/client/clouds.yaml?user=demo").content) == (host != NAME)
    with closing(connect(ca.root, lab.port)) as connection:
        headers = {"Origin": url, "Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13"}
        path = console["remote_console"]["url"].partition(lab.port)[2]
        connection.request("GET", path, headers=headers | {"Sec-WebSocket-Key": "A" * 22 + "=="})
        assert connection.getresponse().status == 101

    variables = {f"OS_{key.upper()}": value for key, value in cloud.entry["auth"].items()} | {"OS_CACERT": str(ca.root)}
    words = [clients_bin() / "python", "-Ic", STOCK_CLIENT, "server", "list"]
    assert "tiny" in subprocess.check_output(words, env=variables, text=True)
    keys = lab.json("aws", "env")
    aws = boto3.Session(keys["AWS_ACCESS_KEY_ID"], keys["AWS_SECRET_ACCESS_KEY"], region_name="us-east-1")
    assert aws.client("s3", endpoint_url=f"https://{NAME}:{s3}", verify=str(ca.root)).list_buckets()["Buckets"] == []
    assert aws.client("ec2", endpoint_url=url, verify=str(ca.root)).create_vpc(CidrBlock="10.9.0.0/16")["Vpc"]

    first = serial(ca.root, lab.port)
    lab.run("tls", "acme", NAME, *ca.by_http)
    assert serial(ca.root, lab.port) == first
    with closing(connect(ca.root, lab.port)) as connection:
        lab.run("tls", "renew")
        assert url in get(connection)
    [second] = {serial(ca.root, port) for port in (lab.port, image, s3) * 10}
    assert second not in (first, None)
    key = (lab.state / "tls/acme.key").read_bytes().splitlines()[-3]
    assert not any(key in path.read_bytes() for glob in ("store.sqlite*", "log/*") for path in lab.state.glob(glob))

    lab.run("tls", "acme", "--off")
    assert (serial(ca.root, lab.port), lab.json("tls", "status")["names"]) == (None, [])
    assert "not configured" in lab.run("tls", "renew", code=1).stderr


@pytest.mark.parametrize("ca", [{"certificateValidityPeriod": 12}], indirect=True)
def test_renewal_is_automatic_and_recovers_from_a_failure(machine, ca):
    lab = up(machine(), "--no-host")
    lab.run("tls", "acme", NAME, f"*.{NAME}", *ca.by_dns, code=None)
    calls = ca.hook.with_suffix(".log").read_text().splitlines()
    assert calls[:4] == [f"{action} _acme-challenge.{NAME}." for action in ("present", "present", "cleanup", "cleanup")]
    first = wait_until(lambda: serial(ca.root, lab.port, f"bucket.{NAME}"))
    ca.hook.chmod(0o644)
    wait_until(lambda: "not an executable file" in str(lab.ask("tls.status")["issues"]))
    ca.hook.chmod(0o755)
    wait_until(lambda: serial(ca.root, lab.port) not in (first, None) and not lab.ask("tls.status")["issues"])
    cloud = lab.cloud()

    def activity():
        return {
            (one["action"], one["actor_kind"], one["result"]) for one in cloud.get("nova0", "/activity")["activity"]
        }

    wait_until(
        lambda: activity() >= {("certificate.renew", "system", result) for result in ("failed", "done")}, activity
    )
    assert ("certificate.configure", "local", "done") in activity()


def test_a_stalled_or_failed_renewal_keeps_the_certificate(machine, ca):
    lab = up(machine(), "--no-host")
    lab.run("tls", "acme", NAME, *ca.by_http)
    first, before = serial(ca.root, lab.port), lab.ask("tls.status")
    ca.process.send_signal(signal.SIGSTOP)
    renewal = gevent.spawn(lab.run, "tls", "renew", code=1)
    wait_until(lambda: lab.ask("tls.status") != before, "the order has begun")
    cloud = by_name(lab, ca)
    assert cloud.post("identity", "/projects", {"project": {"name": "meanwhile"}}) and not renewal.ready()
    ca.process.kill()
    assert "cannot reach the CA" in renewal.get().stderr
    assert serial(ca.root, lab.port) == first
    assert "cannot reach the CA" in str(cloud.get("nova0", "/health-issues"))
    assert "cannot reach the CA" in lab.run("doctor", "--fake", "--json", code=None).stdout
    assert before["expires_at"] in lab.run("tls", "status", code=1).stdout


EAB_KEY = "c2VjcmV0" * 6


@pytest.mark.parametrize(
    "ca", [{"externalAccountBindingRequired": True, "externalAccountMACKeys": {"lab": EAB_KEY}}], indirect=True
)
def test_wrong_settings_name_their_cause(machine, ca):
    def refusal(*options, name=NAME):
        return lab.run("tls", "acme", name, *options, code=1).stderr

    lab = up(machine(), "--no-host")
    assert "exposed_port_ranges" in refusal(*ca.options, "--http-port", "8080")
    assert "unknown CA" in refusal("--directory", ca.directory)
    assert "did not return an ACME directory" in refusal(*ca.by_http, "--directory", f"{ca.directory}x")
    assert "--agree-tos" in refusal(*ca.options[:-1])
    assert "--eab-key-id" in refusal(*ca.by_http)
    binding = ["--eab-key-id", "lab", "--eab-key-file", "eab"]
    (lab.folder / "eab").write_text(EAB_KEY[::-1])
    assert "external account binding" in refusal(*ca.by_http, *binding)
    (lab.folder / "eab").write_text(EAB_KEY)
    assert "must reach a controller" in refusal(*ca.options, *binding, "--http-port", str(free_port()))
    with socket.create_server(("127.0.0.1", ca.http_port)):
        assert re.search("is in use by .*--http-port", refusal(*ca.by_http))
    ca.dns("set-default-ipv4", ip="")
    assert "does not resolve" in refusal(*ca.by_http)
    assert not pebble.is_listening(ca.http_port) and lab.ask("tls.status")["names"] == []

    lab.run("tls", "acme", NAME, *ca.by_dns, "--email", "admin@example.test")
    before, working = lab.ask("tls.status"), ca.hook.read_text()
    for script, cause in (
        ("echo bad token >&2; exit 3", "status 3: bad token"),
        ("exec sleep 60", "did not finish in 1 s"),
        ("", "name servers have the TXT record"),
    ):
        ca.hook.write_text(f"#!/bin/sh\n{script}\n")
        assert cause in refusal(*ca.by_dns, "--hook-timeout", "1", name=f"new.{NAME}")
    assert lab.ask("tls.status") == before
    ca.hook.write_text(f"{working}sys.exit(action == 'cleanup')")
    assert "delete the TXT record" in lab.run("tls", "acme", f"new.{NAME}", *ca.by_dns, code=1).stdout
    assert serial(ca.root, lab.port, f"new.{NAME}") and EAB_KEY not in lab.log()


def test_other_tls_setups_are_refused(machine, ca):
    def refusal():
        text = lab.run("tls", "acme", NAME, *ca.by_http, code=1).stderr
        lab.run("down")
        return text

    lab = machine()
    lab.run("up", "--daemon", "--no-host", "--port", lab.port)
    assert "TLS is off" in refusal()
    files = tls.ensure(lab.state / "tls", [NAME])
    supplied = {"NOVA0_API__TLS_CERT_FILE": str(shutil.copy(files.certificate, lab.folder))}
    lab.run("up", "--daemon", NOVA0_API__TLS_KEY_FILE=str(files.key), **supplied)
    assert "your own certificate" in refusal()
    up(lab)
    assert "--force" in lab.run("tls", "acme", NAME, *ca.by_http, code=1).stderr
    assert serial(files.ca, lab.port)
    lab.run("tls", "acme", NAME, *ca.by_http, "--force")
    assert serial(ca.root, lab.port)


def test_a_cell_token_that_is_requested_through_the_name_uses_the_own_ca(machine, ca):
    parent, cell = up(machine(), "--no-host"), up(machine("lab2"), "--no-host")
    cell.run("tls", "acme", NAME, *ca.by_http)
    token = by_name(cell, ca).ask("POST", "nova0", "/cell-tokens").json()["cell_token"]["token"]
    parent.cloud().post("nova0", "/cells", {"cell": {"name": "east", "token": token}})
    assert hosts_in(parent.cloud().get("nova0", "/cells")) == {"127.0.0.1"}


def test_a_promoted_standby_serves_and_renews(machine, ca):
    first, standby = up(machine(), "--no-host"), machine("lab2")
    standby.join(first.run("token").stdout)
    first.run("standby", "add", "lab2")
    first.run("tls", "acme", NAME, *ca.by_http)
    number, moment = serial(ca.root, first.port), time.monotonic()
    wait_until(lambda: copied_until(standby) > moment)
    first.kill()
    wait_for_loss(standby)
    standby.run("standby", "promote", "--yes", "--public", "127.0.0.1")
    assert serial(ca.root, first.port) == number
    standby.run("tls", "renew")
    assert serial(ca.root, first.port) not in (number, None)


def test_a_restored_controller_serves_and_renews(machine, ca):
    lab = up(machine(), "--no-host")
    lab.run("tls", "acme", NAME, *ca.by_http)
    number = serial(ca.root, lab.port)
    lab.run("backup", "backup.tar")
    lab.kill()
    shutil.rmtree(lab.state)
    lab.run("restore", "backup.tar", "--yes")
    lab.run("node", "rekey")
    lab.run("up", "--daemon")
    assert serial(ca.root, lab.port) == number and (lab.state / "tls/acme.key").stat().st_mode & 0o777 == 0o600
    lab.run("tls", "renew")
    assert serial(ca.root, lab.port) not in (number, None)


def test_every_controller_answers_challenges_and_serves_the_certificate(machine, ca, tmp_path):
    def join(name, address, **more):
        one = machine(name, **options, **more)
        one.join(
            first.run("token", "--role", "controller").stdout, "--no-host", "--port", first.port, "--public", address
        )
        return one

    def serials(*numbers):
        return {serial(ca.root, first.port, address=f"127.0.0.{number}") for number in numbers}

    options = {"NOVA0_STORE": stores.location(tmp_path / "store", "postgresql")} | LEASE
    first = up(machine(**options), "--no-host", public="127.0.0.3")
    second = join("lab2", "127.0.0.2")
    ca.dns("add-a", host=NAME, addresses=["127.0.0.2"])
    assert "on the leader, lab1" in second.run("tls", "acme", NAME, *ca.by_http, code=1).stderr
    with socket.create_server(("127.0.0.2", ca.http_port)):
        assert re.search("lab2: .*is in use", first.run("tls", "acme", NAME, *ca.by_http, code=1).stderr)
    first.run("tls", "acme", NAME, *ca.by_http)
    [number] = serials(2, 3)
    assert number and not pebble.is_listening(ca.http_port, "127.0.0.2")
    join("api", "127.0.0.1", NOVA0_FAILOVER__CONDUCTOR="false")
    wait_until(lambda: serials(1) == {number})
    assert hosts_in(by_name(first, ca).get("identity", "/auth/catalog")) == {NAME}
    first.kill()
    wait_until(lambda: leader_among([second]).ask("tls.status"))
    second.run("tls", "renew")
    [renewed] = serials(1, 2)
    assert renewed not in (number, None)
    first.run("up", "--daemon")
    wait_until(lambda: serials(3) == {renewed})
    second.run("tls", "acme", "--off")
    assert serials(1, 2, 3) == {None}
