"""Tags. The tag Name of an instance or a volume is its name in the other APIs."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from nova0.controller.compute.service import servers
from nova0.controller.ec2 import kinds, root_disks
from nova0.controller.ec2.account import Account, Item, Kind, invalid
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.registry import action
from nova0.controller.errors import AwsError
from nova0.controller.volume.service import volumes

MAX_TAGS = 50
MAX_RESOURCES = 1000
NAME = "Name"
_NAMED: tuple[Kind[Any], ...] = (kinds.INSTANCE, kinds.VOLUME)


@action()
def create_tags(account: Account, resources: list[str], tags: list[Item]) -> None:
    for id in _checked(resources):
        add(account, id, tags)


@action()
def delete_tags(account: Account, resources: list[str], tags: Sequence[Item] = ()) -> None:
    """Delete the tags with these keys, but only if they also have the value that is given. The default is all tags."""
    for id in _checked(resources):
        kind, row = _resource(account, id)
        current = of(account, id, row.name if kind in _NAMED else None)
        gone = [one.get("Key") for one in tags if one.get("Value") in (None, current.get(one.get("Key", "")))]
        _replace(
            account,
            id,
            {key: value for key, value in current.items() if key.startswith("aws:") or (tags and key not in gone)},
        )


@action()
def describe_tags(account: Account, query: Query) -> Item:
    items = {}
    for kind in {*kinds.BY_PREFIX.values(), *root_disks.KINDS}:
        for id, row in account.select(kind, ()).items():
            for key, value in of(account, id, row.name if kind in _NAMED else None).items():
                items[f"{id} {key}"] = {"ResourceId": id, "ResourceType": kind.name, "Key": key, "Value": value}
    by_tag = [one for one in query.filters if one.get("Name", "").startswith("tag:")]
    filters = [one for one in query.filters if one not in by_tag]
    for one in by_tag:
        filters += [{"Name": "key", "Values": [one["Name"][4:]]}, one | {"Name": "value"}]
    query = Query(filters, query.max_results, query.next_token)
    return query.page("Tags", items, "key value resource-id resource-type", tags="")


def of(account: Account, id: str, name: str | None = None) -> dict[str, str]:
    """Return a resource's tags. Pass the current `name` of an instance or a volume, which is its ID if it has none."""
    tags: dict[str, str] = account.record(id).tags
    return tags | {NAME: name} if name and name != id else tags


def shown(account: Account, id: str, name: str | None = None) -> list[Item]:
    return [{"Key": key, "Value": value} for key, value in of(account, id, name).items()]


def requested(specifications: Sequence[Item], kind: Kind[Any], *others: Kind[Any]) -> list[Item]:
    """Return the tags of TagSpecifications for one kind. Refuse those for any kind but this one and `others`."""
    for one in specifications:
        if one.get("ResourceType") not in {each.name for each in (kind, *others)}:
            raise invalid(f"'{one.get('ResourceType')}' is not a valid taggable resource type for this operation.")
    return [tag for one in specifications if one["ResourceType"] == kind.name for tag in one.get("Tags", ())]


def add_requested(account: Account, id: str, specifications: Sequence[Item]) -> None:
    add(account, id, requested(specifications, kinds.BY_PREFIX[id.partition("-")[0]]))


def add(account: Account, id: str, tags: Sequence[Item]) -> None:
    if not tags:
        return
    added = {one.get("Key", ""): one.get("Value", "") for one in tags}
    for key, value in added.items():
        if not 0 < len(key) <= 128 or len(value) > 255 + (key != NAME) or key.lower().startswith("aws:"):
            raise invalid("A tag's key has 1 to 128 characters and cannot begin with aws:. Its value has at most 256.")
    kind, row = _resource(account, id)
    _replace(account, id, of(account, id, row.name if kind in _NAMED else None) | added)


def _replace(account: Account, id: str, tags: dict[str, str]) -> None:
    if sum(not key.startswith("aws:") for key in tags) > MAX_TAGS:
        raise AwsError("TagLimitExceeded", f"A resource can have at most {MAX_TAGS} tags.")
    kind, row = _resource(account, id)
    name = tags.get(NAME, "").strip() and tags[NAME]
    if kind is kinds.INSTANCE and row.deleted_at is None and row.name != (name or id):
        servers.update(account.caller, row.uuid, name=name or id)
    elif kind is kinds.VOLUME and (row.name or id) != (name or id):
        volumes.update(account.caller, row.id, name=name or id)
    account.save(id, tags=tags, **({"user": row.user_id} if kind is kinds.KEY_PAIR else {}))


def _checked(ids: list[str]) -> list[str]:
    if len(ids) > MAX_RESOURCES:
        raise invalid(f"A request can name at most {MAX_RESOURCES} resources.")
    return ids


def _resource(account: Account, id: str) -> tuple[Kind[Any], Any]:
    if (kind := root_disks.kind_of(account, id)) is None:
        raise AwsError("InvalidID", f"The ID '{id}' is not valid")
    return kind, account.get(kind, id)
