"""Checks the regular expressions and cipher lists of a request. That is too costly for a write transaction."""

from __future__ import annotations

import re
import ssl
from collections.abc import Iterator
from typing import Any

from nova0.controller.balancer.change import NESTED, NESTED_POOL
from nova0.controller.balancer.kinds import LISTENER, POOL, RULE, Kind
from nova0.controller.balancer.settings import DEFAULT_CIPHERS, Values
from nova0.controller.caller import Caller
from nova0.controller.errors import BadRequest
from nova0.system.threads import offload_for

CHECKED_KINDS = (LISTENER, POOL, RULE)


def check(caller: Caller, kind: Kind, values: Values) -> None:
    """Raise BadRequest if a resource or one that is nested in it is invalid. Call this outside a transaction."""
    if parts := list(_parts(kind, values)):
        offload_for(caller.context.project_id, _check_all, parts)


def _parts(kind: Kind, values: Any) -> Iterator[tuple[Kind, Values]]:
    """Yield the resources that need a check, with their own attributes. `Change` refuses a wrong structure."""
    if not isinstance(values, dict):
        return
    if kind in CHECKED_KINDS and (values.get("tls_ciphers") or values.get("compare_type") == "REGEX"):
        yield kind, {key: value for key, value in values.items() if key in kind.schema.__struct_fields__}
    for key, child in (NESTED.get(kind, {}) | ({NESTED_POOL[kind]: POOL} if kind in NESTED_POOL else {})).items():
        given = values.get(key)
        for one in given if isinstance(given, list) else [given]:
            yield from _parts(child, one)


def _check_all(parts: list[tuple[Kind, Values]]) -> None:
    accepted = {DEFAULT_CIPHERS}
    for kind, values in parts:
        settings = kind.parse(values)
        if kind is RULE:
            if settings["compare_type"] == "REGEX":
                _check_expression(settings["value"])
        elif (
            settings.get("tls_enabled", True)
            and (ciphers := settings["tls_ciphers"] or DEFAULT_CIPHERS) not in accepted
        ):
            _check_ciphers(kind, ciphers)
            accepted.add(ciphers)


def _check_expression(text: str) -> None:
    try:
        re.compile(text.encode())  # HAProxy also matches bytes. Ranges of Unicode characters are slow to compile.
    except (re.error, OverflowError, ValueError) as error:
        raise BadRequest(f"Invalid {RULE.title}: value is not a regular expression: {error}.") from None


def _check_ciphers(kind: Kind, ciphers: str) -> None:
    if older := [one for one in ciphers.split(":") if not one.startswith("TLS_")]:
        try:
            ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).set_ciphers(":".join(older))
        except ssl.SSLError:
            raise BadRequest(f"Invalid {kind.title}: tls_ciphers selects no cipher of OpenSSL.") from None
