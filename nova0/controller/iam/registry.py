"""Declares and executes IAM actions. An action's parameters are those of its function."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from typing import Any, NamedTuple, TypeVar

from nova0.controller.auth.aws_policy.conditions import PolicyError
from nova0.controller.caller import Caller
from nova0.controller.errors import AwsError
from nova0.controller.iam.entities import Item, invalid
from nova0.controller.iam.spec import MODIFY, READ, SPEC

F = TypeVar("F", bound=Callable[..., Any])
ACTIONS: dict[str, Callable[..., Item | None]] = {}
MAX_ITEMS = 1000


class Page(NamedTuple):
    """The parameters Marker and MaxItems."""

    marker: str
    max_items: int

    def of(self, member: str, items: dict[str, Any]) -> Item:
        """Return the response with the next items, in the order of their keys."""
        if not 1 <= self.max_items <= MAX_ITEMS:
            raise invalid(f"MaxItems must be between 1 and {MAX_ITEMS}.")
        keys = sorted(key for key in items if key > self.marker)
        shown, has_more = keys[: self.max_items], len(keys) > self.max_items
        return {
            member: [items[key] for key in shown],
            "IsTruncated": has_more,
            "Marker": shown[-1] if has_more else None,
        }


def action(function: F) -> F:
    """Register a function as the action of the same name. It receives the caller and runs in one transaction."""
    ACTIONS[_camel_case(function.__name__)] = function
    return function


def is_read(name: str) -> bool:
    return name.startswith(("Get", "List"))


def execute(caller: Caller, name: str, given: Item) -> Item:
    """Authorize and run an action. A parameter that it does not implement is refused by name."""
    call = READ if is_read(name) else MODIFY
    caller, rest, arguments = caller.authorized(call, SPEC.calls[call]), dict(given), dict[str, Any]()
    for parameter in list(inspect.signature(ACTIONS[name]).parameters.values())[1:]:
        if (member := _camel_case(parameter.name)) == "Page":
            arguments["page"] = Page(rest.pop("Marker", ""), rest.pop("MaxItems", 100))
        elif member in rest:
            arguments[parameter.name] = rest.pop(member)
        elif parameter.default is parameter.empty:
            raise invalid(f"The request must contain the parameter {member}.")
    if unused := [member for member, value in rest.items() if value]:
        raise AwsError("InvalidInput", f"nova0 does not support the parameter {unused[0]} of {name}.")
    transaction = caller.store.read if call == READ else caller.store.write
    try:
        return transaction(lambda: ACTIONS[name](caller, **arguments)) or {}
    except PolicyError as error:
        raise AwsError("MalformedPolicyDocument", str(error)) from None


def _camel_case(name: str) -> str:
    return name.title().replace("_", "")
