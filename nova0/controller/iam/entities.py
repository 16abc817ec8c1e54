"""The names, ARNs, tags and listings that all kinds of IAM entities share. Call these functions in a transaction."""

from __future__ import annotations

import base64
import os
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from nova0.controller.auth.aws_policy.requester import account_id
from nova0.controller.errors import AwsError
from nova0.controller.formats.times import timestamp
from nova0.controller.iam.tables import EntityRow

Item = dict[str, Any]  # This is a structure of the IAM model, with the member names that boto3 uses.
MAX_ENTITIES = 250  # A project can have this many of each kind.
MAX_TAGS = 50


@dataclass(frozen=True)
class Kind:
    name: str
    id_prefix: str
    max_name_length: int = 128

    def all(self, project_id: str, path_prefix: str = "/") -> list[EntityRow]:
        rows = EntityRow.where("project_id = ? AND kind = ?", project_id, self.name)
        return [row for row in rows if row.data["path"].startswith(path_prefix)]

    def get(self, project_id: str, name: str) -> EntityRow:
        if (row := find(project_id, self.name, name)) is None:
            raise not_found(f"{self.name} {name}")
        return row

    def by_arn(self, project_id: str, given: str) -> EntityRow:
        row = find(project_id, self.name, given.rpartition("/")[2])
        if row is None or arn(row) != given:
            raise not_found(f"{self.name} {given}")
        return row

    def create(self, project_id: str, name: str, path: str, tags: Sequence[Item], **data: Any) -> EntityRow:
        check_name(name, self.max_name_length)
        if not re.fullmatch("/([!-~]{1,510}/)?", path):
            raise invalid("A path must begin and end with a slash, and can have at most 512 ASCII characters.")
        if find(project_id, self.name, name):
            raise AwsError("EntityAlreadyExists", f"The {self.name} {name} already exists.", 409)
        if len(EntityRow.where("project_id = ? AND kind = ?", project_id, self.name, names=("id",))) >= MAX_ENTITIES:
            raise too_many(f"A project can have at most {MAX_ENTITIES} entities of the kind {self.name}.")
        id = self.id_prefix + base64.b32encode(os.urandom(15)).decode()[:17]
        data |= {"path": path, "tags": merged_tags({}, tags)}
        return EntityRow.create(id=id, project_id=project_id, kind=self.name, folded=name.lower(), name=name, data=data)


ROLE, POLICY, PROFILE = Kind("role", "AROA", 64), Kind("policy", "ANPA"), Kind("instance-profile", "AIPA")


def find(project_id: str, kind: str, name: str) -> EntityRow | None:
    return next(
        iter(EntityRow.where("project_id = ? AND kind = ? AND folded = ?", project_id, kind, name.lower())), None
    )


def update(row: EntityRow, **data: Any) -> None:
    row.data = row.data | data
    EntityRow.change({"id": row.id}, data=row.data)


def arn(row: EntityRow) -> str:
    """Return an entity's ARN. A policy without a project is one that AWS manages."""
    return (
        f"arn:aws:iam::{account_id(row.project_id) if row.project_id else 'aws'}:{row.kind}{row.data['path']}{row.name}"
    )


def summary(row: EntityRow) -> Item:
    """Return the members that the descriptions of all kinds have."""
    prefix = row.kind.title().replace("-", "")
    return {
        f"{prefix}Name": row.name,
        f"{prefix}Id": row.id,
        "Arn": arn(row),
        "Path": row.data["path"],
        "CreateDate": timestamp(row.created_at),
        "Tags": list(tags_by_key(row).values()) or None,
    }


def tags_by_key(row: EntityRow) -> dict[str, Item]:
    return {key: {"Key": key, "Value": value} for key, value in row.data["tags"].items()}


def merged_tags(current: dict[str, str], added: Sequence[Item]) -> dict[str, str]:
    tags = current | {one.get("Key", ""): one.get("Value", "") for one in added}
    if any(
        not 0 < len(key) <= 128 or len(value) > 256 or key.lower().startswith("aws:") for key, value in tags.items()
    ):
        raise invalid("A tag's key has 1 to 128 characters and cannot begin with aws:. Its value has at most 256.")
    if len(tags) > MAX_TAGS:
        raise too_many(f"An entity can have at most {MAX_TAGS} tags.")
    return tags


def check_name(name: str, max_length: int = 128) -> None:
    if len(name) > max_length or not re.fullmatch("[A-Za-z0-9_+=,.@-]+", name):
        raise invalid(f"The name {name} must consist of at most {max_length} letters, digits and _+=,.@-.")


def invalid(message: str) -> AwsError:
    return AwsError("ValidationError", message)


def not_found(subject: str) -> AwsError:
    return AwsError("NoSuchEntity", f"The {subject} cannot be found.", 404)


def too_many(message: str) -> AwsError:
    return AwsError("LimitExceeded", message, 409)


def in_use(row: EntityRow, remedy: str) -> AwsError:
    return AwsError("DeleteConflict", f"The {row.kind} {row.name} cannot be deleted. First {remedy}.", 409)
