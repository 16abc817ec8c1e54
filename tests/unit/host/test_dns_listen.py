"""The option dns_listen selects the addresses of a host's name server."""

from types import SimpleNamespace

import pytest

from nova0.host.dns import name_server
from nova0.objects.errors import NetworkError

pytestmark = pytest.mark.quick


def test_it_accepts_only_single_addresses_with_valid_ports(monkeypatch):
    def parse(text):
        monkeypatch.setattr(name_server, "CONF", SimpleNamespace(dns_listen=text.split(",")))
        return name_server.configured_addresses("lab1", "192.0.2.1")

    assert parse("none") == ()
    assert parse("auto,auto#53,auto#153,2001:DB8:0::1") == ("192.0.2.1", "192.0.2.1#153", "2001:db8::1")
    for text in ("0.0.0.0", "lab1", "auto#", "auto#65536", "192.0.2.1:53", "none,auto", "auto," * 8 + "auto"):
        with pytest.raises(NetworkError, match="dns_listen"):
            parse(text)
