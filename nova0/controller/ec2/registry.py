"""Declares EC2 actions, and refuses the parameters that an action does not implement."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, TypeVar

from nova0.controller.ec2.account import Item, missing, unsupported
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.policy import DESCRIBE, MODIFY

F = TypeVar("F", bound=Callable[..., Any])
ACTIONS: dict[str, Action] = {}
VARIANTS: dict[str, tuple[str, Callable[..., Item]]] = {}  # Each action can have one parameter and its function.
_QUERY = ("Filters", "MaxResults", "NextToken")


@dataclass(frozen=True, kw_only=True)
class Action:
    name: str
    function: Callable[..., Item | None]
    call: str
    is_read: bool
    parameters: dict[str, inspect.Parameter]  # The key is the name in lowercase without underscores.
    required: list[str]
    members: dict[str, list[str]]
    fixed: dict[str, Any]
    prepare: Callable[[Item], Item] | None
    keeps_admin_role: bool

    def arguments(self, given: Item) -> Item:
        """Return the function's keyword arguments for the parameters of a request."""
        arguments, rest = {}, {name: value for name, value in given.items() if name != "DryRun"}
        if "query" in self.parameters:
            filters, max_results, token = (rest.pop(name, None) for name in _QUERY)
            arguments["query"] = Query(filters or rest.pop("Filter", []), max_results, token or "", self.name)
        for name, value in rest.items():
            if parameter := self.parameters.get(name.lower()):
                self._check_members(name, value)
                arguments[parameter.name] = value
            elif name != "ClientToken":
                self._check_unused(name, value)
        for name in self.required:
            if arguments.get(name) in (None, "", b"", []):
                raise missing(name.title().replace("_", ""))
        return arguments

    def _check_members(self, path: str, value: Any) -> None:
        for one in (value if isinstance(value, list) else [value]) if path in self.members else ():
            for name, member in one.items():
                (self._check_members if name in self.members[path] else self._check_unused)(f"{path}.{name}", member)

    def _check_unused(self, path: str, value: Any) -> None:
        """Accept a parameter that is not implemented only if it is empty, false, or what nova0 does anyway."""
        if isinstance(value, list):
            for one in value:
                self._check_unused(path, one)
        elif isinstance(value, dict):
            for name, member in value.items():
                self._check_unused(f"{path}.{name}", member)
        elif value and value not in self.fixed.get(path, ()):
            allowed = f" with a value other than {self.fixed[path][0]}" if path in self.fixed else ""
            raise unsupported(f"the parameter {path} of {self.name}{allowed}")


def action(
    call: str = "",
    *,
    members: dict[str, str] | None = None,
    fixed: dict[str, tuple[Any, ...]] | None = None,
    prepare: Callable[[Item], Item] | None = None,
    keeps_admin_role: bool = False,
) -> Callable[[F], F]:
    """Register a function as the action of the same name. It receives an `Account` and runs in one transaction.

    `call` names the equivalent OpenStack call, so that a role which policy_file grants that call also gets the action.
    `members` lists the implemented members of a structure. `fixed` has the accepted values of other parameters.
    `prepare` runs on a thread before the transaction, and returns the arguments with the results of slow work.
    An administrator acts as a member of one project, unless `keeps_admin_role` is set.
    """

    def register(function: F) -> F:
        name = function.__name__.title().replace("_", "")
        is_read = name.startswith(("Describe", "Get"))
        parameters = list(inspect.signature(function).parameters.values())[1:]
        ACTIONS[name] = Action(
            name=name,
            function=function,
            call=call or (DESCRIBE if is_read else MODIFY),
            is_read=is_read,
            parameters={one.name.replace("_", ""): one for one in parameters},
            required=[one.name for one in parameters if one.default is one.empty],
            members={path: names.split() for path, names in (members or {}).items()},
            fixed=fixed or {},
            prepare=prepare,
            keeps_admin_role=keeps_admin_role,
        )
        return function

    return register


def variant(name: str, parameter: str) -> Callable[[F], F]:
    """Register a function that replaces an action if a request has this parameter. It receives all `parameters`."""

    def register(function: F) -> F:
        VARIANTS[name] = parameter, function
        return function

    return register
