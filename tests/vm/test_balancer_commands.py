"""`nova0 balancer` gives a real guest an HTTPS address, which a client outside the cloud verifies."""

import json
import ssl
from contextlib import suppress

import pytest

from tests.vm import test_balanced_guests
from tests.vm.balancer_cloud import fetch
from tests.vm.balancers import request, socket_in
from tests.vm.test_balancer_tls import CA, FIRST, SECOND
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long]
real = test_balanced_guests.real


def test_https_is_added_and_renewed_with_one_command(real, tmp_path):
    def nova0(line):
        return real.lab.nova0("lab1", *line.split(), timeout_s=180)

    def page(name):
        context = ssl.create_default_context(cadata=CA.certificate)
        with suppress(OSError), context.wrap_socket(socket_in(real.world, address), server_hostname=name) as link:
            link.settimeout(5)
            link.connect((address, 443))
            return request(link).body

    nova0("launch tiny web --network web --wait-ready")
    nova0("ssh web -- cd /tmp; echo hello > index.html; busybox httpd; busybox httpd -p 8080")
    id = json.loads(nova0("balancer create shop --port 80 web --json"))["id"]
    address = real.floating_ip(real.lbaas("GET", f"loadbalancers/{id}"))
    wait_until(lambda: fetch(real.world, address) == "hello")
    for identity, name, more in (
        (FIRST, "first.org", "--port 443:8080/https"),
        (SECOND, "second.org", "--remove-port 80"),
    ):
        (tmp_path / "cert").write_text(identity.certificate)
        (tmp_path / "key").write_text(identity.pem.removeprefix(identity.certificate))
        nova0(f"balancer set shop --cert {tmp_path}/cert --key {tmp_path}/key {more}")
        wait_until(lambda name=name: page(name) == b"hello\n")
    assert not page("first.org") and not fetch(real.world, address, 1)
