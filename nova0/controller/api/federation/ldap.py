"""Adds an LDAP directory as the backend of a domain."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.federation.providers import PROVIDER, view
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.federation.ldap.settings import MAX_URLS, PRESETS
from nova0.controller.formats import validation as v

_TEXT = {"type": "string", "maxLength": 4096}
_ATTRIBUTE = {"type": "string", "maxLength": 64, "pattern": "([A-Za-z][A-Za-z0-9-]*)?"}
_FIELDS = {
    "urls": {"type": "array", "minItems": 1, "maxItems": MAX_URLS, "uniqueItems": True, "items": v.TEXT},
    "base_dn": _TEXT | {"minLength": 1},
    "type": {"enum": list(PRESETS)},
    "ca_certificate": {"type": "string", "maxLength": 65536},
    "plain_text": {"type": "boolean"},
    "password": v.secret(_TEXT),
    **dict.fromkeys(("bind_dn", "user_base_dn", "group_base_dn", "user_filter", "group_filter"), _TEXT),
    **dict.fromkeys(("id_attribute", "name_attribute", "email_attribute", "group_name_attribute"), _ATTRIBUTE),
}


@route(
    "PUT",
    f"{PROVIDER}/ldap",
    needs="admin",
    body=v.wrapped("ldap", _FIELDS, ["urls", "base_dn"]),
    returns={"provider": dict},
)
def save_directory(request: Request, provider_id: str) -> dict[str, Any]:
    """Test the settings of a directory, replace the stored ones, and import its users and groups."""
    from nova0.controller.federation.ldap import configuration  # A cloud without a directory does not load ldap3.

    given = dict(request.body["ldap"])
    password = given.pop("password", "")
    row, groups, warnings = configuration.save(request, provider_id, given, password)
    return {"provider": view(request, row) | {"groups": groups, "warnings": warnings}}
