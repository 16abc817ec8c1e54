"""lego gets a certificate from Pebble by DNS-01, with its default propagation check."""

import json
import shlex
import subprocess
from contextlib import contextmanager

import pytest
from cryptography import x509

from nova0.controller import tls
from tests.vm import test_knot
from tests.vm.dns_cloud import dig, dns_cloud
from tests.vm.hosts import run
from tests.vm.test_three_hosts import NOVA0
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.full]
server, no_upstream = test_knot.server, test_knot.no_upstream
NAME = "www.lab.example"


@contextmanager
def running(place, *command, **more):
    with subprocess.Popen(["ip", "netns", "exec", place.namespace, *command], **more) as process:
        try:
            yield process
        finally:
            process.kill()


@contextmanager
def requesting(place, resolver, ca_resolver, hook, directory, environment=None):
    """Run Pebble and lego in a namespace during the block, and verify the certificate afterwards."""
    files = tls.ensure(directory, [])
    settings = {"listenAddress": "127.0.0.1:14000", "certificate": str(files.certificate), "privateKey": str(files.key)}
    (directory / "pebble.json").write_text(json.dumps({"pebble": settings}))
    (directory / "resolv.conf").write_text(f"nameserver {resolver}\n")
    (directory / "hook").write_text(f'#!/bin/sh\n[ "$1" = cleanup ] || {hook}\n')
    (directory / "hook").chmod(0o755)
    pebble = f"env PEBBLE_VA_NOSLEEP=1 pebble -config pebble.json -dnsserver {ca_resolver}:53"
    lego = (
        f"mount --bind resolv.conf /etc/resolv.conf && EXEC_PATH=./hook LEGO_CA_CERTIFICATES={files.ca} exec lego "
        f"--server https://127.0.0.1:14000/dir --email a@lab.example --accept-tos --dns exec --domains {NAME} run"
    )
    with running(place, *pebble.split(), cwd=directory):
        wait_until(lambda: ":14000" in run("ip", "netns", "exec", place.namespace, "ss", "-ltn"))
        with running(place, "unshare", "--mount", "sh", "-c", lego, cwd=directory, env=environment) as process:
            yield
            assert process.wait(120) == 0
    issued = x509.load_pem_x509_certificate((directory / f".lego/certificates/{NAME}.crt").read_bytes())
    assert x509.DNSName(NAME) in issued.extensions.get_extension_for_class(x509.SubjectAlternativeName).value


def test_on_a_lan_that_forwards_the_zone(switch, tmp_path):
    with dns_cloud(switch, tmp_path) as real:
        lab = real.lab
        lab.nova0("lab1", "dns", "create", "lab.example")
        hook = shlex.join([*lab.enter(lab.first), str(NOVA0)]) + ' dns set -- "$2" TXT "$3"'
        forward = f"--server=/lab.example/ns.nova0.internal/{lab.first.address}"
        run("ip", "-n", switch.namespace, "link", "set", "lo", "up")
        with running(switch, "dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", forward):
            wait_until(lambda: "NOERROR" in dig(switch, "127.0.0.1", "lab.example"))
            # The CA queries Knot, because dnsmasq caches that the name was missing when lego looked for a CNAME.
            with requesting(switch, "127.0.0.1", lab.first.address, hook, tmp_path, lab.environment("lab1")):
                pass


def test_in_a_guest(cloud, server, tmp_path):
    network, value = cloud.network(74), tmp_path / "value"
    guest = cloud.boot(network, cloud.hosts[1], 5, project_id="red")
    server.put("lab.example.")
    server.announce(cloud)
    with requesting(guest, network.gateway, network.gateway, 'echo "$3" > value', tmp_path):
        text = wait_until(lambda: value.exists() and value.read_text().strip())
        server.put("lab.example.", f"_acme-challenge.www TXT {text}")
