"""Roles of the operator's own: a file lists the calls that each may make beside those that its holder may anyway.

A call is named by its service, method and path, and its action where it has one: `compute POST /servers/{id}/action
os-stop`. docs/how-to/roles.md has the rest.
"""

from __future__ import annotations

import dataclasses
import fnmatch
import tomllib
from collections.abc import Mapping
from pathlib import Path

import msgspec
from oslo_config import cfg

from nova0.config import declare
from nova0.controller.auth.assignments import implied
from nova0.controller.context import RequestContext
from nova0.system import user_text

_OF_A_PROJECT = ("public", "any", "reader", "member", "manager")  # what a call may need, and stay within one
_DELETIONS = {
    "compute POST /servers/{id}/action forceDelete",
    "volume DELETE /volumes/{id}",
    "image DELETE /images/{id}",
    "network DELETE /networks/{id}",
}
_INVENTORY = "compute GET /inventory"  # The confirmation of a purge or a reset needs it.
# A workflow uses several services. A role gets it by name or through its main calls, not by a Compute wildcard.
WORKFLOW_CALLS = {
    "compute POST /operations/drain": {
        "compute PUT /os-services/disable-log-reason",
        "compute POST /servers/{id}/action os-migrateLive",
    },
    "compute POST /operations/create-class": {
        "identity POST /users",
        "identity PUT /projects/{id}/users/{id}/roles/{id}",
    },
    "compute POST /operations/launch-class": {"compute POST /servers", "image POST /images/{id}/members"},
    "compute POST /operations/purge": _DELETIONS | {"identity DELETE /projects/{id}", "identity DELETE /users/{id}"},
    "compute POST /operations/reset": _DELETIONS,
    _INVENTORY: _DELETIONS,
    "compute POST /projects/{id}/default-network": {"network POST /networks", "network POST /security-group-rules"},
}
_PAYLOAD = "key-manager GET /secrets/{id}/payload"  # A wildcard for auditors must not reveal private keys.
_FOLLOWING_CALLS = ("compute GET /operations/{id}", "compute POST /operations/{id}/cancel")

declare(
    [
        cfg.StrOpt(
            "policy_file",
            help="TOML file that defines the API calls allowed for custom roles. It is read at startup. See "
            "docs/how-to/roles.md.",
        )
    ]
)


class _Role(msgspec.Struct, forbid_unknown_fields=True):
    calls: list[str]
    everywhere: bool = False


def call_name(service: str, method: str, path: str, action: str | None) -> str:
    """`path`: as its route has it."""
    parts = ("{id}" if part.startswith("<") else part for part in path.split("/"))
    return " ".join(filter(None, (service, method, "/".join(parts), action)))


class Policy:
    """`calls`: all that there are, each with the role that it needs. Raises ValueError, naming the file and the place
    in it, also for a pattern that fits no call: that is a slip of the pen."""

    def __init__(self, path: Path, calls: Mapping[str, str]) -> None:
        self._grants: dict[str, dict[str, bool]] = {}  # call -> role -> everywhere
        try:
            roles = msgspec.convert(tomllib.loads(user_text.read(path).checked()), dict[str, dict[str, object]])
            for name, role in roles.items():
                self._add(name, role, calls)
        except (OSError, ValueError, msgspec.ValidationError) as error:
            raise ValueError(f"policy_file {path}: {error}: see docs/how-to/roles.md") from None

    def widened(self, context: RequestContext, call: str, needs: str) -> RequestContext:
        """For this one call: with the role that it needs, or as an administrator where it is granted everywhere."""
        granted = [everywhere for role, everywhere in self._grants.get(call, {}).items() if role in context.roles]
        if not granted:
            return context
        more = implied([needs, "admin"] if any(granted) else [needs])
        return dataclasses.replace(context, roles=context.roles | more)

    def _add(self, name: str, table: dict[str, object], calls: Mapping[str, str]) -> None:
        try:
            role = msgspec.convert(table, _Role)
        except msgspec.ValidationError as error:
            raise ValueError(f"[{name}]: {error}") from None
        granted: set[str] = set()
        for pattern in role.calls:
            fitting = [call for call in calls if fnmatch.fnmatchcase(call, pattern)]
            if not fitting:
                raise ValueError(f"[{name}]: {pattern!r} does not match any API call")
            allowed = [call for call in fitting if role.everywhere or calls[call] in _OF_A_PROJECT]
            if not allowed:
                raise ValueError(f"[{name}]: {pattern!r} matches an admin-only call and needs everywhere = true")
            if "/payload" not in pattern:
                allowed = [call for call in allowed if call != _PAYLOAD]
            granted |= {
                call for call in allowed if call not in WORKFLOW_CALLS or "/operations" in pattern or call == pattern
            }
        if role.everywhere:
            granted |= {call for call, parts in WORKFLOW_CALLS.items() if parts <= granted}
        if granted & {"compute POST /operations/purge", "compute POST /operations/reset"}:
            granted.add(_INVENTORY)
        if granted & WORKFLOW_CALLS.keys():
            for call in _FOLLOWING_CALLS:
                self._grants.setdefault(call, {})[name.lower()] = False
        for call in granted:
            self._grants.setdefault(call, {})[name.lower()] = role.everywhere
