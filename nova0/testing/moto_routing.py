"""Hands the AWS requests that nova0 cannot answer to moto, while `mock_aws()` is active.

moto recognizes a request by its AWS host name. No client gets such an endpoint here, because it would reach AWS after
the mock has ended. moto receives a readdressed copy of the request instead, and the original can only go to nova0.
"""

from __future__ import annotations

import copy
import functools
import sys
from collections.abc import Callable
from typing import Any
from urllib.parse import urlsplit

import botocore.session
import pytest
from botocore.config import Config

from nova0.testing.cloud import EphemeralCloud

_SERVICES = ("ec2", "s3", "s3control", "iam")
# nova0 has a small part of these services. The value occurs in the body of each request for that part.
_PARTS = {"sts": b"Action=GetCallerIdentity", "ssm": b"/aws/service/"}
_MOTO_ACCESS_KEY = "FOOBARKEY"  # mock_aws() puts this key into the environment.


def install(cloud: EphemeralCloud, patch: pytest.MonkeyPatch, access_key: str, secret_key: str) -> None:
    """Prepare the clients that are created until `patch` is undone. The keys replace moto's, which nova0 refuses."""
    create, address = botocore.session.Session.create_client, urlsplit(cloud.url).netloc

    @functools.wraps(create)
    def create_client(session: Any, service_name: str, *args: Any, **options: Any) -> Any:
        may_have_motos_keys = _active_moto() and not options.get("aws_access_key_id")
        if may_have_motos_keys and getattr(session.get_credentials(), "access_key", None) == _MOTO_ACCESS_KEY:
            options |= {"aws_access_key_id": access_key, "aws_secret_access_key": secret_key}
        client = create(session, service_name, *args, **options)
        if service_name not in _SERVICES:
            endpoint = functools.cache(lambda: _aws_endpoint(create, session, service_name, client.meta.region_name))
            client.meta.events.register("before-send", functools.partial(_divert, service_name, address, endpoint))
        return client

    patch.setattr(botocore.session.Session, "create_client", create_client)


def _active_moto() -> Any:
    """Return moto's request handler if a mock is active, and otherwise None. moto is never imported here."""
    stubber = getattr(sys.modules.get("moto.core.models"), "botocore_stubber", None)
    return stubber if stubber is not None and stubber.enabled else None


def _aws_endpoint(create: Callable[..., Any], session: Any, service: str, region: str) -> str:
    """Return the host name of a service at AWS. The client that resolves the name sends nothing."""
    config = Config(ignore_configured_endpoint_urls=True)
    return str(urlsplit(create(session, service, region, config=config).meta.endpoint_url).netloc)


def _divert(service: str, address: str, endpoint: Callable[[], str], request: Any, event_name: str, **_: Any) -> Any:
    """Return moto's response, or None to let botocore send the request."""
    moto, url = _active_moto(), urlsplit(request.url)
    if not moto or not url.netloc.endswith(address):
        return None
    if service in _PARTS:
        body = request.body.encode() if isinstance(request.body, str) else request.body or b""
        if _PARTS[service] in body:
            return None
    readdressed = copy.copy(request)  # Some operations put a prefix before the host name.
    readdressed.url = url._replace(scheme="https", netloc=url.netloc.removesuffix(address) + endpoint()).geturl()
    return moto(event_name, readdressed)
