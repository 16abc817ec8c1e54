"""Validates and evaluates the rules of Keystone's mappings."""

from __future__ import annotations

import re
import uuid
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

import msgspec
import re2

from nova0.controller.db.identity_tables import DomainRow, GroupRow, ProjectRow, RoleRow
from nova0.controller.errors import BadRequest
from nova0.controller.federation.backend import MAX_GROUPS_PER_USER, Profile, printable
from nova0.controller.federation.entitlements import Entitlement
from nova0.controller.federation.tables import MappingRow, ProtocolRow, ProviderRow
from nova0.controller.formats import validation as v
from nova0.controller.identity.login import domain_named

MAX_ITEMS = 256
ADMIT_EVERYONE = [{"remote": [{"type": "OIDC-sub"}], "local": [{"user": {}}]}]
_PLACEHOLDER = re.compile(r"\{([0-9]{1,3})\}")
_PREFIX = re.compile(r"^(HTTP_)?OIDC_(CLAIM_)?")  # Apache's mod_auth_openidc adds these to the names of claims.
_CONDITIONS = ("any_one_of", "not_any_of", "whitelist", "blacklist")
Captures = list[list[str]]


def _list(items: dict[str, Any], minimum: int = 0) -> dict[str, Any]:
    return {"type": "array", "minItems": minimum, "maxItems": MAX_ITEMS, "items": items}


_DOMAIN = v.obj({"id": v.NAME, "name": v.NAME}) | {"minProperties": 1}
_USER = v.obj(
    {"id": v.NAME, "name": v.NAME, "email": v.NAME, "domain": _DOMAIN, "type": {"enum": ["ephemeral", "local"]}}
)
_PROJECT = v.obj(
    {"name": v.NAME, "domain": _DOMAIN, "roles": _list(v.obj({"name": v.NAME}, ["name"]))}, ["name", "roles"]
)
_GROUP = {"oneOf": [v.obj({"id": v.NAME}, ["id"]), v.obj({"name": v.NAME, "domain": _DOMAIN}, ["name", "domain"])]}
_LOCAL = v.obj(
    {
        "user": _USER,
        "group": _GROUP,
        "groups": v.NAME,
        "group_ids": v.NAME,
        "domain": _DOMAIN,
        "projects": _list(_PROJECT),
    }
)
_REMOTE = v.obj({"type": v.NAME, "regex": {"type": "boolean"}} | dict.fromkeys(_CONDITIONS, _list(v.TEXT)), ["type"])
SCHEMA = _list(v.obj({"local": _list(_LOCAL), "remote": _list(_REMOTE, 1)}, ["local", "remote"]), 1)


class Unmapped(Exception):
    """The mapping does not admit the user. The message says why."""


@dataclass
class Result:
    name: str = ""
    email: str = ""
    access: set[Entitlement] = field(default_factory=set)


def check(rules: list[dict[str, Any]]) -> None:
    """Raise BadRequest if rules that match SCHEMA cannot be evaluated, or could select an existing account."""
    for number, rule in enumerate(rules):
        if problem := next(_problems(rule), None):
            raise BadRequest(f"mapping.rules[{number}]: {problem}.")


def _problems(rule: dict[str, Any]) -> Iterator[str]:
    for remote in rule["remote"]:
        conditions = remote.keys() & _CONDITIONS
        if len(conditions) > 1:
            yield f"{remote['type']} can have only one of {', '.join(_CONDITIONS)}"
        for pattern in (one for key in conditions for one in remote[key] if remote.get("regex")):
            try:
                re2.compile(pattern)
            except re2.error:
                yield f"{pattern!r} is not a regular expression in RE2 syntax"
    for user in (local.get("user", {}) for local in rule["local"]):
        if "id" in user or user.get("type") == "local":
            yield "nova0 identifies a user by issuer and subject, so it does not support user.id or the type local"
    count = sum(not remote.keys() & _CONDITIONS[:2] for remote in rule["remote"])
    for index in _PLACEHOLDER.findall(msgspec.json.encode(rule["local"]).decode()):
        if int(index) >= count:
            yield f"{{{index}}} refers to no remote entry; those with any_one_of or not_any_of do not count"


def evaluate(provider: ProviderRow, profile: Profile, *, creates_projects: bool) -> Result:
    """Apply the mapping of the profile's protocol inside a transaction. Raise Unmapped if no rule matches."""
    if provider.remote_ids and provider.issuer not in provider.remote_ids:
        raise Unmapped(f"the issuer {provider.issuer} is not among the remote IDs of {provider.id}")
    protocol = ProtocolRow.get_or_none(provider_id=provider.id, id=profile.protocol_id)
    mapping = MappingRow.one("id", protocol.mapping_id) if protocol else None
    if mapping is None:
        raise Unmapped(f"{provider.id} has no protocol {profile.protocol_id} with a mapping")
    claims = {**profile.claims, "sub": profile.subject, "REMOTE_USER": profile.name}
    matches = ((rule, _match(rule["remote"], claims)) for rule in mapping.rules)
    entries = [(local, captures) for rule, captures in matches if captures is not None for local in rule["local"]]
    if not entries:
        names = printable(", ".join(sorted(profile.claims)), 500)
        raise Unmapped(f"no rule of the mapping {mapping.id} matches; the provider sent the claims {names}")
    local, captures = next((one for one in entries if "user" in one[0]), entries[0])
    user = local.get("user", {})
    if _domain_id(user.get("domain"), captures, provider.domain_id) != provider.domain_id:
        raise Unmapped(f"the mapping {mapping.id} puts the user outside the provider's domain, which is not supported")
    name, email = (" ".join(_expand(user.get(key, ""), captures)) for key in ("name", "email"))
    result = Result(name, email)
    for local, captures in entries:
        domain_id = _domain_id(local.get("domain"), captures, provider.domain_id)
        result.access.update(map(Entitlement, _group_ids(local, captures, domain_id)))
        default = provider.domain_id if mapping.schema_version == "1.0" else domain_id
        for project in local.get("projects", ()):
            result.access.update(_roles(project, captures, default, creates_projects))
    return result


def _claim(claims: Mapping[str, Any], name: str) -> list[Any]:
    """Return all values of a claim. The name may have the prefix and the case that Apache gives it for Keystone."""
    plain = _PREFIX.sub("", name.upper().replace("-", "_"))
    spellings = (name, name[len(name) - len(plain) :], plain.lower())
    alike = (key for key in claims if key.upper().replace("-", "_") == plain)
    value = next((claims[key] for key in (*spellings, *alike) if key in claims), None)
    values = value if isinstance(value, list) else [value]
    return [str(one).lower() if isinstance(one, int) else one for one in values if one is not None]


def _testable(values: list[Any], *, is_exclusion: bool) -> list[str]:
    """Return the values that a condition tests. An exclusion gets all of them, or none so that its rule fails."""
    texts = [one for one in values[:MAX_GROUPS_PER_USER] if isinstance(one, str)]
    if not is_exclusion:
        return [one for one in texts if one.isprintable()]
    return [one.encode(errors="replace").decode() for one in texts] if len(texts) == len(values) else []


def _match(remotes: list[dict[str, Any]], claims: Mapping[str, Any]) -> Captures | None:
    captures = []
    for remote in remotes:
        values = _testable(_claim(claims, remote["type"]), is_exclusion="not_any_of" in remote)
        condition = next((key for key in _CONDITIONS if key in remote), "blacklist")
        test = re2.search if remote.get("regex") else str.__eq__
        hits = {value for value in values if any(test(one, value) for one in remote.get(condition, ()))}
        if not values or condition == ("not_any_of" if hits else "any_one_of"):
            return None
        if condition in ("whitelist", "blacklist"):
            captures.append([value for value in values if (value in hits) == (condition == "whitelist")])
    return captures


def _expand(template: str, captures: Captures) -> list[str]:
    """Return all values for a template that is only a placeholder. In a longer template, each needs one value."""
    if only := _PLACEHOLDER.fullmatch(template):
        return captures[int(only[1])]
    if not template or any(len(captures[int(index)]) != 1 for index in _PLACEHOLDER.findall(template)):
        return []
    return [_PLACEHOLDER.sub(lambda found: captures[int(found[1])][0], template)]


def _domain_id(wanted: dict[str, str] | None, captures: Captures, default: str) -> str:
    if not wanted:
        return default
    text = " ".join(_expand(wanted.get("id") or wanted["name"], captures))
    row = DomainRow.one("id", text) if "id" in wanted else domain_named(text)
    if row is None:
        raise Unmapped(f"the mapping names the domain {printable(text)}, which does not exist")
    return str(row.id)


def _group_ids(local: dict[str, Any], captures: Captures, domain_id: str) -> Iterator[str]:
    """Yield the mapped groups. As in Keystone, a name that no group has is skipped."""
    group = local.get("group", {})
    for template in (group.get("id", ""), local.get("group_ids", "")):
        yield from _expand(template, captures)
    named = (
        (group.get("name", ""), _domain_id(group.get("domain"), captures, "")),
        (local.get("groups", ""), domain_id),
    )
    for template, domain in named:
        for name in _expand(template, captures):
            yield from (row.id for row in GroupRow.where("domain_id = ? AND name = ?", domain, name))


def _roles(wanted: dict[str, Any], captures: Captures, default_domain: str, creates: bool) -> Iterator[Entitlement]:
    domain_id, role_ids = _domain_id(wanted.get("domain"), captures, default_domain), []
    for name in (name for one in wanted["roles"] for name in _expand(one["name"], captures)):
        if not (roles := RoleRow.where("name = ? AND domain_id IN ('', ?) ORDER BY domain_id", name, domain_id)):
            raise Unmapped(f"the mapping names the role {printable(name)}, which does not exist")
        role_ids.append(roles[0].id)
    for name in _expand(wanted["name"], captures):
        if not 0 < len(name) <= 64:
            raise Unmapped(f"the mapped project name {printable(name)!r} must have 1 to 64 characters")
        rows = ProjectRow.where("domain_id = ? AND name = ?", domain_id, name)
        if creates and not rows:
            rows = [ProjectRow.create(id=uuid.uuid4().hex, name=name, domain_id=domain_id)]
        yield from (Entitlement(row.id, role_id) for row in rows for role_id in role_ids)
