"""Generates the passwords of a class and writes each student's login files."""

from __future__ import annotations

import secrets
from contextlib import suppress
from pathlib import Path

import yaml

from nova0.cli.classes.class_list import Student
from nova0.cli.classes.members import Members
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.cloud.clouds import entries_of
from nova0.cli.machine.person import caller
from nova0.system import atomic_file


def write(admin: Cloud, students: list[Student], there: Members, folder: Path) -> None:
    """Set each new student's password, and write the files before the accounts exist, so that no password is lost."""
    for one in students:
        one.password = "" if one.user in there.users else one.password or _password()
        _hand_out(admin, one, one.password, folder / one.user)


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
