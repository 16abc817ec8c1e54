"""The session tokens of the EC2 metadata service."""

import time

import pytest

from nova0.host.metadata.tokens import Tokens

PUT = {"PATH_INFO": "/latest/api/token", "REQUEST_METHOD": "PUT", "HTTP_X_AWS_EC2_METADATA_TOKEN_TTL_SECONDS": "60"}
GET = {"PATH_INFO": "/latest/meta-data/", "REQUEST_METHOD": "GET"}


def test_a_token_is_valid_for_one_server_until_it_expires(monkeypatch):
    tokens = Tokens()
    request = GET | {"HTTP_X_AWS_EC2_METADATA_TOKEN": tokens.intercept("web", PUT)[1].decode()}
    assert tokens.intercept("web", request) is None
    assert tokens.intercept("web", GET) is None
    assert tokens.intercept("db", request)[0] == "401 Unauthorized"
    later = time.monotonic() + 61
    monkeypatch.setattr(time, "monotonic", lambda: later)
    assert tokens.intercept("web", request)[0] == "401 Unauthorized"


@pytest.mark.parametrize("ttl", ["", "0", "21601", "-1", "soon"])
def test_a_bad_lifetime_is_refused(ttl):
    assert Tokens().intercept("web", PUT | {"HTTP_X_AWS_EC2_METADATA_TOKEN_TTL_SECONDS": ttl})[0] == "400 Bad Request"


def test_a_forwarded_request_gets_no_token():
    assert Tokens().intercept("web", PUT | {"HTTP_X_FORWARDED_FOR": "192.0.2.1"})[0] == "403 Forbidden"
