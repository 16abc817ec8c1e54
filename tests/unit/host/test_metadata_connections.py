"""Tests the TCP settings of the metadata service."""

import http.client
import socket
from contextlib import closing

import pytest

from nova0.host.metadata.server import MetadataServer
from nova0.host.metadata.tokens import SOCKET, Tokens
from tests.unit.host.lab import NETWORK, an_instance

pytestmark = pytest.mark.quick


def test_a_body_does_not_wait_for_the_acknowledgement_of_its_headers(monkeypatch):
    no_delay = []

    def record(self, instance, environ):
        no_delay.append(environ[SOCKET].getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY))

    monkeypatch.setattr(Tokens, "intercept", record)
    with (
        closing(MetadataServer("lab1", lambda network, ip: an_instance(number=1), 0, "127.0.0.1")) as server,
        closing(http.client.HTTPConnection(*server.serve(NETWORK, None), timeout=10)) as client,
    ):
        client.request("GET", "/latest/meta-data/hostname")
        assert client.getresponse().read() == b"vm1"
    assert no_delay == [1]
