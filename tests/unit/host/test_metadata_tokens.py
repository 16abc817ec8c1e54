"""The session tokens of the EC2 metadata service."""

import socket
import time

import pytest

from nova0.host.metadata.tokens import SOCKET, Tokens
from nova0.objects.instance_profile import MetadataOptions
from tests.unit.host.lab import an_instance

PUT = {"PATH_INFO": "/latest/api/token", "REQUEST_METHOD": "PUT", "HTTP_X_AWS_EC2_METADATA_TOKEN_TTL_SECONDS": "60"}
GET = {"PATH_INFO": "/latest/meta-data/", "REQUEST_METHOD": "GET"}
WEB = an_instance()


@pytest.fixture(params=[socket.AF_INET, socket.AF_INET6])
def put(request):
    with socket.socket(request.param) as connection:
        yield PUT | {SOCKET: connection}


def test_a_token_is_valid_for_one_server_until_it_expires(monkeypatch, put):
    tokens = Tokens()
    request = GET | {"HTTP_X_AWS_EC2_METADATA_TOKEN": tokens.intercept(WEB, put)[1].decode()}
    assert tokens.intercept(WEB, request) is None
    assert tokens.intercept(WEB, GET) is None
    assert tokens.intercept(an_instance(), request)[0] == "401 Unauthorized"
    later = time.monotonic() + 61
    monkeypatch.setattr(time, "monotonic", lambda: later)
    assert tokens.intercept(WEB, request)[0] == "401 Unauthorized"


@pytest.mark.parametrize("ttl", ["", "0", "21601", "-1", "soon"])
def test_a_bad_lifetime_is_refused(ttl, put):
    assert Tokens().intercept(WEB, put | {"HTTP_X_AWS_EC2_METADATA_TOKEN_TTL_SECONDS": ttl})[0] == "400 Bad Request"


def test_a_forwarded_request_gets_no_token(put):
    assert Tokens().intercept(WEB, put | {"HTTP_X_FORWARDED_FOR": "192.0.2.1"})[0] == "403 Forbidden"


def test_only_cloud_init_without_a_config_drive_needs_no_token_and_it_gets_no_keys(put):
    options = MetadataOptions(requires_token=True, hop_limit=2)
    server, request = an_instance(metadata_options=options), put | GET | {"HTTP_USER_AGENT": "Cloud-Init/22.4"}
    assert Tokens().intercept(server, request) is None
    assert put[SOCKET].getsockopt(socket.IPPROTO_IP, socket.IP_TTL) == 2
    for changes in (
        {"HTTP_USER_AGENT": "curl/8"},
        {"HTTP_X_FORWARDED_FOR": "192.0.2.1"},
        {"PATH_INFO": "/latest/meta-data/iam//security-credentials/web"},
    ):
        assert Tokens().intercept(server, request | changes)[0] == "401 Unauthorized"
    assert (
        Tokens().intercept(an_instance(metadata_options=options, config_drive=True), request)[0] == "401 Unauthorized"
    )
