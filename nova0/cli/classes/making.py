"""Making a class of its list. What is there already is brought up to date, so a run that was cut short is repeated."""

from __future__ import annotations

import secrets
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import yaml

from nova0.cli.classes.class_list import QUOTAS, Student
from nova0.cli.classes.members import CLASS, Members
from nova0.cli.cloud import seed
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.cloud.clouds import entries_of
from nova0.cli.failure import Failure
from nova0.cli.machine.person import caller
from nova0.controller.compute.expiry.times import EXPIRES_AT
from nova0.system import atomic_file


def check_names(name: str, students: list[Student], there: Members) -> None:
    """Raises Failure where the list names a user or project that is not of this class: it would go with it."""
    named = [("user", one.user, there.users) for one in students]
    named += [("project", one.project, there.projects) for one in students]
    taken = sorted({f"{kind} {one}" for kind, one, known in named if one in known and known[one].get(CLASS) != name})
    if taken:
        raise Failure(
            f"these names already exist outside class {name}: {', '.join(taken)}. Nothing was created: choose other "
            "names"
        )


def make(
    admin: Cloud, name: str, students: list[Student], there: Members, folder: Path, begun: Callable[[Student], None]
) -> None:
    """With a folder of files for each in `folder`. Raises Failure, OSError."""
    roles = {role["name"]: role["id"] for role in admin.get("identity", "/roles")["roles"]}
    projects: dict[str, str] = {}
    for one in students:
        begun(one)
        if one.project not in projects:
            team = [other for other in students if other.project == one.project]
            projects[one.project] = _project(admin, name, team, there)
        wanted = {CLASS: name, "default_project_id": projects[one.project]} | _expiry([one])
        wanted |= {"email": one.email} if one.email else {}
        if one.user not in there.users:
            wanted["password"] = one.password or _password()
        _hand_out(admin, one, wanted.get("password"), folder / one.user)  # first: no password is ever lost
        user_id = _put(admin, "user", one.user, wanted, there.users)
        grants = f"/projects/{projects[one.project]}/users/{user_id}/roles"
        admin.ask("PUT", "identity", f"{grants}/{roles[one.role]}")
        for role in admin.get("identity", grants)["roles"]:
            if role["name"] != one.role and role["name"] in ("reader", "member", "manager"):
                admin.delete("identity", f"{grants}/{role['id']}")


def _project(admin: Cloud, name: str, team: list[Student], there: Members) -> str:
    """Its id. It has a network, and lets ssh and ping in; one that has a user already is left as they made it."""
    project_id = _put(admin, "project", team[0].project, {CLASS: name} | _expiry(team), there.projects)
    if not any(there.users.get(one.user, {}).get("default_project_id") == project_id for one in team):
        seed.network(admin, project_id)
        seed.rules(admin, project_id)
    given = {QUOTAS[column]: limit for one in team for column, limit in one.quotas.items()}
    for service in {service for service, _ in given}:
        limits = {resource: limit for (whose, resource), limit in given.items() if whose == service}
        endpoint, path, body = {
            "compute": ("compute", "os-quota-sets", {"quota_set": limits | {"force": True}}),
            "network": ("network", "quotas", {"quota": limits | {"force": True}}),
            "volume": ("block-storage", "os-quota-sets", {"quota_set": limits}),
            "image": ("nova0", "image-quotas", limits),
        }[service]
        admin.ask("PUT", endpoint, f"/{path}/{project_id}", json=body)
    return project_id


def _expiry(team: list[Student]) -> dict[str, Any]:
    """As its attribute: the last of theirs. Nothing where they say nothing."""
    given = [one.expires for one in team]
    if all(one is None for one in given):
        return {}
    return {EXPIRES_AT: max(filter(None, given)) if all(given) else None}


def _put(admin: Cloud, kind: str, name: str, wanted: dict[str, Any], there: dict[str, Any]) -> str:
    if name in there:
        admin.ask("PATCH", "identity", f"/{kind}s/{there[name]['id']}", json={kind: wanted})
        return str(there[name]["id"])
    made = admin.post("identity", f"/{kind}s", {kind: wanted | {"name": name, "domain_id": "default"}})
    return str(made[kind]["id"])


def _password() -> str:
    """80 bits that can be read from paper, with each kind of character that an operator's rule may ask for."""
    groups = ("".join(secrets.choice("abcdefghjkmnpqrstuvwxyz23456789") for _ in range(4)) for _ in range(4))
    return "-".join([*groups, "X7"])


def _hand_out(admin: Cloud, one: Student, password: str | None, folder: Path) -> None:
    """Without a `password` the one that is there stays."""
    with suppress(KeyError, TypeError):
        password = password or entries_of(folder / "clouds.yaml")["nova0"]["auth"]["password"]
    who = {"user": one.user, "project": one.project}
    clouds = yaml.safe_load(admin.ask("GET", "nova0", "/client/clouds.yaml", params=who).content)
    if password:
        clouds["clouds"]["nova0"]["auth"]["password"] = password
    files = {
        "openrc": admin.ask("GET", "nova0", "/client/openrc", params=who).content,
        "clouds.yaml": yaml.safe_dump(clouds, sort_keys=False, allow_unicode=True).encode(),
    }
    if "cacert" in clouds["clouds"]["nova0"]:
        ca_name = Path(clouds["clouds"]["nova0"]["cacert"]).name
        files = {ca_name: admin.ask("GET", "nova0", "/client/ca.pem").content} | files
    person = caller()
    person.make_folder(folder.absolute())
    for name, body in files.items():
        with atomic_file.writing(folder / name) as file:
            file.write(body)
            person.own(file.fileno())
