"""Associates IAM instance profiles with instances."""

from __future__ import annotations

from collections.abc import Sequence

from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.ec2 import kinds
from nova0.controller.ec2.account import Account, Item, Kind, invalid, missing, unsupported
from nova0.controller.ec2.actions import metadata_options
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import INSTANCE
from nova0.controller.ec2.registry import action
from nova0.controller.errors import ApiError, AwsError
from nova0.controller.formats.times import timestamp
from nova0.controller.iam import associations
from nova0.controller.iam.entities import PROFILE
from nova0.controller.iam.tables import EntityRow
from nova0.controller.servers import driver_support, instances
from nova0.objects.capabilities import EXTERNAL


def _load(account: Account) -> dict[str, tuple[EntityRow, InstanceRow]]:
    servers = {row.uuid: row for row in account.all(INSTANCE).values() if row.deleted_at is None}
    rows = EntityRow.where("project_id = ? AND kind = ?", account.project_id, associations.KIND)
    return {row.id: (row, servers[row.name]) for row in rows if row.name in servers}


_ASSOCIATION = Kind("iip", "association", "InvalidAssociationID.NotFound", _load)


@action()
def associate_iam_instance_profile(account: Account, instance_id: str, iam_instance_profile: Item) -> Item:
    server = instances.require_local(account.get(INSTANCE, instance_id))
    if (profile := requested(account, iam_instance_profile)) is None:
        raise missing("IamInstanceProfile")
    if associations.of(server):
        raise AwsError("IncorrectState", f"There is an existing association for instance {instance_id}")
    if (driver := driver_support.driver_of(server)) and driver.port_kind == EXTERNAL:
        raise unsupported(f"instance profiles with the {driver.driver} driver, which has no metadata service")
    metadata_options.change(account, server, has_profile=True)
    row = attach(account, server, profile)
    return {"IamInstanceProfileAssociation": _describe(row, server) | {"State": "associating"}}


@action()
def disassociate_iam_instance_profile(account: Account, association_id: str) -> Item:
    row, server = account.get(_ASSOCIATION, association_id)
    associations.delete(row)
    metadata_options.change(account, server, has_profile=False)
    return {"IamInstanceProfileAssociation": _describe(row, server) | {"State": "disassociating"}}


@action()
def replace_iam_instance_profile_association(account: Account, association_id: str, iam_instance_profile: Item) -> Item:
    row, server = account.get(_ASSOCIATION, association_id)
    associations.delete(row)
    return associate_iam_instance_profile(account, kinds.instance_id(server), iam_instance_profile)


@action()
def describe_iam_instance_profile_associations(
    account: Account, query: Query, association_ids: Sequence[str] = ()
) -> Item:
    items = {id: _describe(*rows) for id, rows in account.select(_ASSOCIATION, association_ids).items()}
    return query.page("IamInstanceProfileAssociations", items, tags="")


def requested(account: Account, given: Item) -> EntityRow | None:
    """Return the profile that the parameter IamInstanceProfile names, or None if it is empty."""
    arn, name = given.get("Arn"), given.get("Name", "")
    if not (arn or name):
        return None
    if account.caller.aws.session:
        raise ApiError(403, "The keys of an instance cannot pass a role to an instance.")
    try:
        return PROFILE.by_arn(account.project_id, arn) if arn else PROFILE.get(account.project_id, name)
    except AwsError as error:
        raise invalid(f"The parameter IamInstanceProfile is invalid. {error.message}") from None


def attach(account: Account, server: InstanceRow, profile: EntityRow) -> EntityRow:
    return associations.create(server, profile, account.caller.context.user_id)


def shown(server: InstanceRow) -> Item | None:
    """Return the member IamInstanceProfile of an instance."""
    row = associations.of(server) if server.shown_spec.metadata_options.has_profile else None
    return _describe(row, server)["IamInstanceProfile"] if row else None


def _describe(row: EntityRow, server: InstanceRow) -> Item:
    return {
        "AssociationId": row.id,
        "InstanceId": kinds.instance_id(server),
        "IamInstanceProfile": {"Arn": row.data["arn"], "Id": row.data["profile"]},
        "State": "associated",
        "Timestamp": timestamp(row.created_at),
    }
