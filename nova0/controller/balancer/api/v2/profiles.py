"""The routes of providers, flavors, availability zones and their profiles."""

from __future__ import annotations

from functools import partial
from typing import Any, get_args

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.balancer import profiles
from nova0.controller.balancer.api.v2 import listing
from nova0.controller.balancer.kinds import Kind
from nova0.controller.balancer.settings import Provider, Values
from nova0.controller.balancer.tables import BalancerProfileRow
from nova0.controller.errors import NotFound

_PROVIDERS = {"nova0": "HAProxy and nftables on the hosts.", "amphora": "An alias of the provider nova0."}


class _Collection:
    """The routes of one kind."""

    def __init__(self, kind: Kind) -> None:
        key, item, reader = kind.name, f"{kind.path}/<id>", profiles.reading_role(kind)
        id_key, takes = "name" if kind is profiles.ZONE.kind else "id", partial(listing.schema_of, key, kind)

        def view(row: BalancerProfileRow) -> Values:
            return {id_key: row.id, **row.settings}

        @route("GET", kind.path, needs=reader, query=listing.QUERY, query_open=True, returns={f"{key}s": list})
        def index(request: Request) -> dict[str, Any]:
            return listing.page(request, f"{key}s", [view(one) for one in profiles.visible(request, kind)], id_key)

        @route("POST", kind.path, needs="admin", success=201, takes=takes, returns={key: dict})
        def create(request: Request) -> dict[str, Any]:
            return {key: view(profiles.create(request, kind, listing.body_of(request, key)))}

        @route("GET", item, needs=reader, query=listing.FIELDS, returns={key: dict})
        def show(request: Request, id: str) -> dict[str, Any]:
            return {key: listing.selected(request, view(profiles.get(request, kind, id)))}

        @route("PUT", item, needs="admin", takes=takes, returns={key: dict})
        def update(request: Request, id: str) -> dict[str, Any]:
            return {key: view(profiles.update(request, kind, id, listing.body_of(request, key)))}

        @route("DELETE", item, needs="admin", success=204)
        def delete(request: Request, id: str) -> None:
            profiles.delete(request, kind, id)

        self.routes = [one for handler in (index, create, show, update, delete) for one in vars(handler)["routes"]]


FLAVORS, FLAVOR_PROFILES, ZONES, ZONE_PROFILES = map(_Collection, profiles.CHOICES)


@route("GET", "/lbaas/providers", query=listing.QUERY, query_open=True, returns={"providers": list})
def providers(request: Request) -> dict[str, Any]:
    return listing.page(
        request, "providers", [{"name": name, "description": text} for name, text in _PROVIDERS.items()], "name"
    )


@route("GET", "/lbaas/providers/<name>/flavor_capabilities", needs="admin", query=listing.QUERY, query_open=True)
def flavor_capabilities(request: Request, name: str) -> dict[str, Any]:
    return _capabilities(request, name, profiles.FLAVOR)


@route(
    "GET", "/lbaas/providers/<name>/availability_zone_capabilities", needs="admin", query=listing.QUERY, query_open=True
)
def zone_capabilities(request: Request, name: str) -> dict[str, Any]:
    return _capabilities(request, name, profiles.ZONE)


def _capabilities(request: Request, provider: str, choice: profiles.Choice) -> Values:
    if provider not in get_args(Provider):
        raise NotFound.of("Provider", provider)
    found = [{"name": name, "description": profiles.CAPABILITIES[name]} for name in choice.data.__struct_fields__]
    return listing.page(request, f"{choice.kind.name}_capabilities", found, "name")
