"""TLDs, TSIG keys, the pool and quotas."""

from __future__ import annotations

from functools import partial
from typing import Any

from nova0.controller.api import paging
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.dns import administration, quotas, syntax, zones
from nova0.controller.dns.api.v2 import listing
from nova0.controller.dns.api.v2.listing import DESCRIPTION, RESOURCE, TTL
from nova0.controller.dns.api.v2.zones import ns_records
from nova0.controller.dns.api.versions import every_version
from nova0.controller.dns.tables import POOL_ID, TldRow, TsigKeyRow
from nova0.controller.formats import validation as v
from nova0.controller.identity.credentials import Vault

_TLD = {"name": v.TEXT, "description": DESCRIPTION}
_KEY = {
    "name": v.TEXT,
    "algorithm": {"enum": list(administration.ALGORITHMS)},
    "scope": {"enum": ["POOL", "ZONE"]},
    "resource_id": v.UUID,
    "secret": v.secret(v.NAME),
}
_TLD_FILTERS, _KEY_FILTERS = listing.columns(*_TLD), listing.columns("name", "algorithm", "scope")
_QUOTAS = dict.fromkeys(quotas.NAMES, int)


@route("GET", "/", needs="public", returns={"versions": list})
def versions(request: Request) -> Any:
    return every_version(request)


@route("GET", "/tlds", needs="admin", **listing.declared("tlds", _TLD_FILTERS))
def list_tlds(request: Request) -> dict[str, Any]:
    return listing.page(request, "tlds", TldRow, _TLD_FILTERS, partial(_tld, request))


@route("GET", "/tlds/<tld_id>", needs="admin", returns=RESOURCE)
def show_tld(request: Request, tld_id: str) -> dict[str, Any]:
    return _tld(request, request.store.read(lambda: administration.find(TldRow, tld_id)))


@route("POST", "/tlds", needs="admin", success=201, body=v.obj(_TLD, ["name"]), returns=RESOURCE)
@route("PATCH", "/tlds/<tld_id>", needs="admin", body=v.obj(_TLD), returns=RESOURCE)
def save_tld(request: Request, tld_id: str | None = None) -> dict[str, Any]:
    return _tld(request, administration.save_tld(request, tld_id, request.body))


@route("DELETE", "/tlds/<tld_id>", needs="admin", success=204)
def delete_tld(request: Request, tld_id: str) -> None:
    administration.delete_tld(request, tld_id)


@route("GET", "/tsigkeys", needs="admin", **listing.declared("tsigkeys", _KEY_FILTERS))
def list_keys(request: Request) -> dict[str, Any]:
    return listing.page(request, "tsigkeys", TsigKeyRow, _KEY_FILTERS, partial(_key, request))


@route("GET", "/tsigkeys/<tsigkey_id>", needs="admin", returns=RESOURCE)
def show_key(request: Request, tsigkey_id: str) -> dict[str, Any]:
    return _key(request, request.store.read(lambda: administration.find(TsigKeyRow, tsigkey_id)))


@route("POST", "/tsigkeys", needs="admin", success=201, body=v.obj(_KEY, list(_KEY)), returns=RESOURCE)
@route("PATCH", "/tsigkeys/<tsigkey_id>", needs="admin", body=v.obj(_KEY), returns=RESOURCE)
def save_key(request: Request, tsigkey_id: str | None = None) -> dict[str, Any]:
    return _key(request, administration.save_key(request, tsigkey_id, request.body))


@route("DELETE", "/tsigkeys/<tsigkey_id>", needs="admin", success=204)
def delete_key(request: Request, tsigkey_id: str) -> None:
    administration.delete_key(request, tsigkey_id)


@route("GET", "/pools", needs="admin", returns={"pools": list, "links": dict})
def list_pools(request: Request) -> dict[str, Any]:
    return {"pools": [show_pool(request, POOL_ID)], "links": {"self": f"{request.prefix}/pools"}}


@route("GET", "/pools/<pool_id>", needs="admin", returns=RESOURCE)
def show_pool(request: Request, pool_id: str) -> dict[str, Any]:
    if pool_id != POOL_ID:
        raise zones.not_found("Pool")
    pool = {
        "id": POOL_ID,
        "name": "default",
        "attributes": {},
        "ns_records": ns_records(),
        "links": {"self": f"{request.prefix}/pools/{POOL_ID}"},
    }
    return pool | dict.fromkeys(("description", "project_id", "created_at", "updated_at"))


@route("GET", "/quotas", returns=_QUOTAS)
@route("GET", "/quotas/<project_id>", returns=_QUOTAS)
def show_quotas(request: Request, project_id: str = "") -> dict[str, int]:
    return quotas.get(request, project_id or request.project_id)


@route(
    "PATCH",
    "/quotas/<project_id>",
    needs="admin",
    body=v.obj(dict.fromkeys(_QUOTAS, TTL | {"minimum": -1})),
    returns=_QUOTAS,
)
def update_quotas(request: Request, project_id: str) -> dict[str, int]:
    return quotas.update(request, project_id, request.body)


@route("DELETE", "/quotas/<project_id>", needs="admin", success=204)
def reset_quotas(request: Request, project_id: str) -> None:
    quotas.update(request, project_id, dict.fromkeys(_QUOTAS))


@route("GET", "/limits", returns={"max_zones": int})
def show_limits(request: Request) -> dict[str, Any]:
    limits = quotas.get(request, request.project_id) | {
        "page_limit": paging.MAX_LIMIT,
        "zone_name_length": syntax.MAX_NAME,
        "recordset_name_length": syntax.MAX_NAME,
    }
    return {f"max_{name}": limit for name, limit in limits.items() if name != "api_export_size"} | {"min_ttl": None}


def _tld(request: Request, row: TldRow) -> dict[str, Any]:
    return listing.shown(request, row, "/tlds", *_TLD)


def _key(request: Request, row: TsigKeyRow) -> dict[str, Any]:
    """An auditor whom policy_file lets read everything does not get the secret."""
    secret = Vault(request.services.state_dir).opened(row.secret) if "admin" in request.who.effective_roles else None
    return listing.shown(request, row, "/tsigkeys", *_KEY) | {"secret": secret}
