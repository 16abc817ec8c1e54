"""Converts the filters and the sort keys of a list to SQL."""

from __future__ import annotations

import operator
from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.secrets import views
from nova0.controller.db.base_table import now
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.formats.times import seconds_of
from nova0.controller.secrets import access
from nova0.controller.secrets.tables import ContainerRow, SecretRow

_EQUAL: dict[str, Any] = {
    "name": SecretRow.name,
    "alg": SecretRow.algorithm,
    "mode": SecretRow.mode,
    "secret_type": SecretRow.secret_type,
}
_TIMES: dict[str, Any] = {
    "created": SecretRow.created_at,
    "updated": SecretRow.updated_at,
    "expiration": SecretRow.expires_at,
}
_SORT_KEYS: dict[str, Any] = {one.name: one for one in (*_EQUAL.values(), SecretRow.bit_length)} | _TIMES
# The API shows whole seconds, so each comparison applies to the start or the end of a second.
_COMPARISONS = {"gte": (operator.ge, 0), "gt": (operator.ge, 1), "lt": (operator.lt, 0), "lte": (operator.lt, 1)}
_TEXT = v.TEXT | {"pattern": v.PRINTABLE}
CONTAINERS_QUERY = views.PAGE_QUERY | dict.fromkeys(("name", "type", "marker", "first"), _TEXT)
SECRETS_QUERY = {
    **views.PAGE_QUERY,
    **dict.fromkeys((*_EQUAL, *_TIMES, "sort", "marker", "first"), _TEXT),
    "bits": views.NUMBER,
    "acl_only": v.BOOLEAN,
}


def containers(request: Request) -> list[Any]:
    fields = {"name": ContainerRow.name, "type": ContainerRow.type}
    return [access.listed(request.context, ContainerRow), *_equal(request, fields)]


def secrets(request: Request) -> list[Any]:
    query, context = request.query, request.context
    found = [
        SecretRow.readers.has(context.user_id) if v.truth(query.get("acl_only")) else access.listed(context, SecretRow),
        SecretRow.expires_at.is_null() | (SecretRow.expires_at > now()),
        *_equal(request, _EQUAL),
    ]
    if bits := int(query.get("bits") or 0):
        found.append(SecretRow.bit_length == bits)
    for name, field in _TIMES.items():
        for part in filter(None, (query.get(name) or "").split(",")):
            prefix, _, rest = part.partition(":")
            comparisons, text = ([prefix], rest) if prefix in _COMPARISONS else (["gte", "lte"], part)
            try:
                second = int(seconds_of(text))
            except ValueError:
                raise BadRequest(f"{name} needs ISO 8601 times, which may follow gt:, gte:, lt: or lte:.") from None
            found += [compare(field, second + shift) for compare, shift in (_COMPARISONS[one] for one in comparisons)]
    return found


def order(request: Request) -> list[tuple[Any, str]]:
    found = []
    for part in filter(None, (request.query.get("sort") or "").split(",")):
        key, _, direction = part.partition(":")
        if key not in (*_SORT_KEYS, "status") or direction not in ("", "asc", "desc"):
            raise BadRequest(f"sort accepts {', '.join(_SORT_KEYS)} and status, each with an optional :asc or :desc.")
        if key != "status":  # All secrets have the same status.
            found.append((_SORT_KEYS[key], direction or "asc"))
    return found


def _equal(request: Request, fields: dict[str, Any]) -> list[Any]:
    return [field == value for name, field in fields.items() if (value := request.query.get(name))]
