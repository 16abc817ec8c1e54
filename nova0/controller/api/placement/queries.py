"""Request groups in a query: `resources`, `required`, `member_of` and `in_tree`, as each microversion has them."""

from __future__ import annotations

import re

from nova0.controller.api.placement.values import plain
from nova0.controller.api.request import Request
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.numbers import whole
from nova0.controller.placement.candidates import Condition, Group
from nova0.controller.scheduler.hosts.inventory import MOST

_UUID = re.compile(r"[0-9a-f]{8}(-?[0-9a-f]{4}){3}-?[0-9a-f]{12}", re.IGNORECASE | re.ASCII)
VALUE = v.LONG_TEXT


def invalid(key: str, why: str, code: str = "") -> BadRequest:
    return BadRequest(f"Invalid query string parameters: {key[:100]}: {why[:400]}.", code and f"placement.query.{code}")


def group(request: Request, suffix: str = "") -> Group:
    """Parse a request group. The service checks that its traits and resource classes exist."""
    query = request.query
    resources, in_tree = query.get(f"resources{suffix}"), query.get(f"in_tree{suffix}")
    required = query.all(f"required{suffix}")
    return Group(
        resources={} if resources is None else _resources(f"resources{suffix}", resources),
        traits=traits(request, f"required{suffix}", required if request.at_least("1.39") else required[-1:]),
        aggregates=_aggregates(request, f"member_of{suffix}"),
        in_tree=None if in_tree is None else uuid_of(f"in_tree{suffix}", in_tree),
    )


def traits(request: Request, key: str, values: list[str]) -> Condition:
    found = Condition()
    for value in values:
        names = [name.strip() for name in value.removeprefix("in:").split(",")]
        forbidden = {name[1:] for name in names if name.startswith("!")}
        if "" in names or "" in forbidden:
            raise invalid(key, f"expected a comma-separated list of traits, not {value!r}")
        if forbidden and not request.at_least("1.22"):
            raise invalid(key, "forbidden traits require microversion 1.22 or later")
        if not value.startswith("in:"):
            found.required += [{name} for name in names if not name.startswith("!")]
            found.forbidden |= forbidden
        elif forbidden or key == "root_required" or not request.at_least("1.39"):
            raise invalid(
                key,
                "'in:' is valid only in `required`, needs microversion 1.39 or later, and cannot list forbidden traits",
            )
        else:
            found.required.append(set(names))
    return found


def uuid_of(key: str, text: str) -> str:
    if not _UUID.fullmatch(text.strip()):
        raise invalid(key, f"{text!r} is not a UUID")
    return plain(text.strip())


def _resources(key: str, value: str) -> dict[str, int]:
    found = {}
    for part in value.split(","):
        name, _, number = part.partition(":")
        amount = whole(number.strip(), most=MOST)
        if not amount:
            raise invalid(
                key, f"expected comma-separated CLASS:AMOUNT pairs with amounts from 1 to {MOST}, not {part!r}"
            )
        found[name.strip()] = amount
    return found


def _aggregates(request: Request, key: str) -> Condition:
    found, values = Condition(), request.query.all(key)
    if len(values) > 1 and not request.at_least("1.24"):
        raise invalid(key, "repeating this parameter requires microversion 1.24 or later")
    for value in values:
        listed = value.removeprefix("!")
        uuids = {uuid_of(key, one) for one in (listed[3:].split(",") if listed.startswith("in:") else [listed])}
        if listed == value:
            found.required.append(uuids)
        elif request.at_least("1.32"):
            found.forbidden |= uuids
        else:
            raise invalid(key, "forbidden aggregates require microversion 1.32 or later")
    return found
