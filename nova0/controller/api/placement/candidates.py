"""Allocation candidates: where what is asked for would fit."""

from __future__ import annotations

import re
from itertools import islice
from typing import Any

from nova0.controller.api.placement import queries
from nova0.controller.api.placement.providers import flat
from nova0.controller.api.placement.queries import invalid
from nova0.controller.api.placement.service import route
from nova0.controller.api.placement.values import encoded
from nova0.controller.api.request import Request
from nova0.controller.formats import validation as v
from nova0.controller.placement.candidates import Candidate, Condition, Wanted
from nova0.controller.placement.providers import Provider
from nova0.controller.placement.service import providers as service

MOST_CANDIDATES = 10_000  # in one answer, whatever its limit
MOST_PARTS = 64  # groups and amounts in one request
_SINCE = {
    "resources": "1.10", "limit": "1.16", "required": "1.17", "member_of": "1.21", "group_policy": "1.25",
    "in_tree": "1.31", "root_required": "1.35", "same_subtree": "1.36",
}  # fmt: skip
_QUERY = dict.fromkeys(_SINCE, queries.VALUE) | {
    "limit": v.TEXT | {"pattern": "[1-9][0-9]*"},
    "group_policy": {"enum": ["none", "isolate"]},
}
_OF_GROUP = re.compile(r"(resources|required|member_of|in_tree)([a-zA-Z0-9_-]{0,64})")
_INDEX_RESPONSE = {"allocation_requests": object, "provider_summaries": object}


@route("GET", "/allocation_candidates", since="1.10", query=_QUERY, query_open=True, returns=_INDEX_RESPONSE)
def index(request: Request) -> dict[str, Any]:
    wanted = _wanted(request)
    limit = min([MOST_CANDIDATES, *map(int, request.query.all("limit")[:1])])
    classes = {name for group in wanted.groups.values() for name in group.resources}
    views, summaries = [], {}
    for candidate in islice(service.allocation_candidates(request, wanted), limit):
        views.append(encoded(_view(request, candidate)))
        for uuid, provider in candidate.providers.items():
            if uuid not in summaries:
                summaries[uuid] = encoded(_summary(request, provider, classes))
    return {"allocation_requests": views, "provider_summaries": summaries}


def _wanted(request: Request) -> Wanted:
    query = request.query
    groups = {suffix: queries.group(request, suffix) for suffix in _suffixes(request)}
    if len(groups) + sum(len(group.resources) for group in groups.values()) > MOST_PARTS:
        raise invalid("resources", f"a request can have at most {MOST_PARTS} groups and amounts in total")
    if not any(group.resources for group in groups.values()):
        raise invalid("resources", "at least one request group must specify resources", "missing_value")
    same_subtree = [{suffix.strip() for suffix in value.split(",")} for value in query.all("same_subtree")]
    together = set().union(*same_subtree)
    if unknown := together - (groups.keys() - {""}):
        raise invalid("same_subtree", f"no request group has the suffix {min(unknown)!r}", "bad_value")
    for suffix, group in groups.items():
        if not group.resources and suffix not in together:
            raise invalid(f"resources{suffix}", "required unless the group is listed in same_subtree", "bad_value")
        _refuse_contradiction(f"required{suffix}", group.traits)
    if len(groups.keys() - {""}) > 1 and "group_policy" not in query:
        raise invalid("group_policy", "required when more than one request group has a suffix")
    if len(query.all("root_required")) > 1:
        raise invalid("root_required", "must not be repeated", "duplicate_key")
    root_traits = queries.traits(request, "root_required", query.all("root_required"))
    _refuse_contradiction("root_required", root_traits, "bad_value")
    isolate = query.all("group_policy")[:1] == ["isolate"]
    return Wanted(groups=groups, isolate=isolate, root_traits=root_traits, same_subtree=same_subtree)


def _suffixes(request: Request) -> list[str]:
    """Of the request groups. Raises BadRequest for a key that this microversion does not have."""
    found = set()
    for key in request.query:
        of_group = _OF_GROUP.fullmatch(key)
        name, suffix = of_group.groups() if of_group else (key, "")
        suffix_since = "1.0" if not suffix else "1.25" if suffix.isdigit() and suffix[0] != "0" else "1.33"
        if name not in _SINCE or not request.at_least(_SINCE[name]) or not request.at_least(suffix_since):
            raise invalid(key, f"there is no such parameter in microversion {request.version}")
        if of_group:
            found.add(suffix)
    return sorted(found)


def _refuse_contradiction(key: str, traits: Condition, code: str = "") -> None:
    for one_of in traits.required:
        if one_of <= traits.forbidden:
            raise invalid(key, f"{', '.join(sorted(one_of))}: both required and forbidden", code)


def _view(request: Request, candidate: Candidate) -> dict[str, Any]:
    held = {uuid: {"resources": dict(amounts)} for uuid, amounts in candidate.amounts.items()}
    if not request.at_least("1.12"):
        return {"allocations": [{"resource_provider": {"uuid": uuid}} | one for uuid, one in held.items()]}
    return {"allocations": held} | ({"mappings": candidate.mappings} if request.at_least("1.34") else {})


def _summary(request: Request, provider: Provider, asked_for: set[str]) -> dict[str, Any]:
    resources = {
        name: {"capacity": inventory.whole, "used": provider.used[name]}
        for name, inventory in provider.inventories.items()
        if name in asked_for or request.at_least("1.27")
    }
    traits = {"traits": sorted(provider.traits)} if request.at_least("1.17") else {}
    return {"resources": resources} | traits | (flat(provider) if request.at_least("1.29") else {})
