"""Launch templates, whose versions store parameters of RunInstances."""

from __future__ import annotations

import re
from collections.abc import Sequence

import msgspec

from nova0.controller.auth.aws_policy import access, user_names
from nova0.controller.db.base_table import now
from nova0.controller.ec2.account import Account, Item, bad_combination, invalid, missing, random_id
from nova0.controller.ec2.actions import tags
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import TEMPLATE
from nova0.controller.ec2.registry import ACTIONS, action, variant
from nova0.controller.ec2.tables import RecordRow
from nova0.controller.errors import AwsError
from nova0.controller.formats.times import timestamp

MAX_TEMPLATES = 100
MAX_BYTES = 512 << 10  # This limits all versions of one template together.
_ALIASES = {"$Default": "default", "$Latest": "latest"}
_LIST_KEYS = {"BlockDeviceMappings": "DeviceName", "NetworkInterfaces": "DeviceIndex"}
_INTERFACE_MEMBERS = {"SubnetId": "SubnetId", "SecurityGroupIds": "Groups", "PrivateIpAddress": "PrivateIpAddress"}
_VERSION_FILTERS = "is-default-version=DefaultVersion " + " ".join(
    f"{name}=LaunchTemplateData.{path}"
    for name, path in {
        "ebs-optimized": "EbsOptimized",
        "http-endpoint": "MetadataOptions.HttpEndpoint",
        "http-protocol-ipv4": "MetadataOptions.HttpEndpoint",
        "http-tokens": "MetadataOptions.HttpTokens",
        "iam-instance-profile": "IamInstanceProfile.Arn",
        "image-id": "ImageId",
        "instance-type": "InstanceType",
        "network-card-index": "NetworkInterfaces.NetworkCardIndex",
    }.items()
)


@action()
def create_launch_template(
    account: Account,
    launch_template_name: str,
    launch_template_data: Item | None = None,
    version_description: str = "",
    tag_specifications: Sequence[Item] = (),
) -> Item:
    if not re.fullmatch(r"[A-Za-z0-9()./_-]{3,128}", launch_template_name):
        raise AwsError(
            "InvalidLaunchTemplateName.MalformedException", "A template's name has 3 to 128 letters, digits and ()./_-."
        )
    names = [row.data["name"] for row in account.all(TEMPLATE).values()]
    if launch_template_name in names:
        raise AwsError("InvalidLaunchTemplateName.AlreadyExistsException", "Launch template name already in use.")
    if len(names) >= MAX_TEMPLATES:
        raise AwsError("MaxTemplateLimitExceeded", f"A project can have at most {MAX_TEMPLATES} launch templates.")
    id = random_id(TEMPLATE.prefix)
    account.save(id, name=launch_template_name, creator=_creator(account), default=1, last=0, versions={})
    create_launch_template_version(account, launch_template_data, id, version_description=version_description)
    tags.add_requested(account, id, tag_specifications)
    return {"LaunchTemplate": _describe(account, account.record(id))}


@action()
def describe_launch_templates(
    account: Account, query: Query, launch_template_ids: Sequence[str] = (), launch_template_names: Sequence[str] = ()
) -> Item:
    ids = [*launch_template_ids, *(_find(account, "", name).id for name in launch_template_names)]
    return query.page(
        "LaunchTemplates", {id: _describe(account, row) for id, row in account.select(TEMPLATE, ids).items()}
    )


@action()
def modify_launch_template(
    account: Account, launch_template_id: str = "", launch_template_name: str = "", default_version: str = ""
) -> Item:
    row = _find(account, launch_template_id, launch_template_name)
    return {"LaunchTemplate": _describe(account, account.save(row.id, default=int(_number(row, default_version))))}


@action()
def delete_launch_template(account: Account, launch_template_id: str = "", launch_template_name: str = "") -> Item:
    item = _describe(account, _find(account, launch_template_id, launch_template_name))
    account.forget(item["LaunchTemplateId"])
    return {"LaunchTemplate": item}


@action()
def create_launch_template_version(
    account: Account,
    launch_template_data: Item | None = None,
    launch_template_id: str = "",
    launch_template_name: str = "",
    source_version: str = "",
    version_description: str = "",
) -> Item:
    """Add a version. A parameter that RunInstances lacks is refused now, but resources are looked up at launch."""
    row = _find(account, launch_template_id, launch_template_name)
    source = row.data["versions"][_number(row, source_version)]["data"] if source_version else {}
    data, number = source | (launch_template_data or {}), row.data["last"] + 1
    ACTIONS["RunInstances"].arguments(data | {"ImageId": "unchecked", "MinCount": 1, "MaxCount": 1})
    version = {"data": data, "description": version_description, "creator": _creator(account), "created_at": now()}
    versions = row.data["versions"] | {str(number): version}
    if len(msgspec.json.encode(versions)) > MAX_BYTES:
        raise AwsError(
            "MaxTemplateVersionLimitExceeded",
            f"The versions of a template can have at most {MAX_BYTES} bytes together. Delete old versions.",
        )
    row = account.save(row.id, versions=versions, last=number, latest=number)
    return {"LaunchTemplateVersion": _describe_version(row, str(number))}


@action()
def describe_launch_template_versions(
    account: Account,
    query: Query,
    launch_template_id: str = "",
    launch_template_name: str = "",
    versions: Sequence[str] = (),
    min_version: str = "",
    max_version: str = "",
) -> Item:
    if not all(re.fullmatch("[0-9]{0,9}", one) for one in (min_version, max_version)):
        raise invalid("MinVersion and MaxVersion must be numbers.")
    is_all = not (launch_template_id or launch_template_name) and versions and set(versions) <= _ALIASES.keys()
    rows = (
        list(account.all(TEMPLATE).values()) if is_all else [_find(account, launch_template_id, launch_template_name)]
    )
    items = {
        f"{row.id} {10**10 - int(number)}": _describe_version(row, number)  # The newest version comes first.
        for row in rows
        for number in [_number(row, one) for one in set(versions)] or row.data["versions"]
        if int(min_version or number) <= int(number) <= int(max_version or number)
    }
    return query.page("LaunchTemplateVersions", items, _VERSION_FILTERS, tags="")


@action()
def delete_launch_template_versions(
    account: Account, versions: list[str], launch_template_id: str = "", launch_template_name: str = ""
) -> Item:
    row = _find(account, launch_template_id, launch_template_name)
    kept, deleted, failed = dict(row.data["versions"]), [], []
    for version in versions:
        number = version if re.fullmatch("[1-9][0-9]{0,8}", version) else _number(row, version)
        if int(number) == row.data["default"]:
            raise invalid("The default version of a launch template cannot be deleted.")
        item = _names(row) | {"VersionNumber": number}
        if kept.pop(number, None):
            deleted.append(item)
        else:
            failed.append(
                item
                | {
                    "ResponseError": {
                        "Code": "launchTemplateVersionDoesNotExist",
                        "Message": "The version does not exist.",
                    }
                }
            )
    account.save(row.id, versions=kept, latest=max(map(int, kept)))
    return {"SuccessfullyDeletedLaunchTemplateVersions": deleted, "UnsuccessfullyDeletedLaunchTemplateVersions": failed}


@variant("RunInstances", "LaunchTemplate")
def launch(account: Account, parameters: Item) -> Item:
    """Run instances from a template. The parameters of the request take precedence."""
    given, run = dict(parameters), ACTIONS["RunInstances"]
    chosen = given.pop("LaunchTemplate")
    row = _find(account, chosen.get("LaunchTemplateId", ""), chosen.get("LaunchTemplateName", ""))
    number = _number(row, chosen.get("Version", ""))
    merged = _merged(row.data["versions"][number]["data"], given)
    if merged.get("TagSpecifications"):
        access.require(account.caller, "ec2:CreateTags")
    result = run.function(account, **run.arguments(merged)) or {}
    origin = {"aws:ec2launchtemplate:id": row.id, "aws:ec2launchtemplate:version": number}
    for instance in result["Instances"]:
        account.save(instance["InstanceId"], tags=account.record(instance["InstanceId"]).tags | origin)
        instance["Tags"] += [{"Key": key, "Value": value} for key, value in origin.items()]
    return result


def _merged(template: Item, given: Item) -> Item:
    given = {name: value for name, value in given.items() if value not in ("", [], {"Name": ""})}
    if given.keys() & {"SecurityGroups", "SecurityGroupIds"}:
        template = {name: value for name, value in template.items() if not name.startswith("SecurityGroup")}
    if template.get("NetworkInterfaces") or given.get("NetworkInterfaces"):
        template, given = _with_interface(template), _with_interface(given)
    return _overlay(template, given)


def _with_interface(parameters: Item) -> Item:
    """Move the subnet, the groups and the address into the first interface, because the two forms cannot be mixed."""
    rest = dict(parameters)
    first = {member: rest.pop(name) for name, member in _INTERFACE_MEMBERS.items() if name in rest}
    return _overlay({"NetworkInterfaces": [first | {"DeviceIndex": 0}]}, rest)


def _overlay(lower: Item, upper: Item) -> Item:
    """Merge structures by member, devices by their name or index, and tags by their key."""
    merged = lower | upper
    for name in lower.keys() & upper.keys():
        if key := _LIST_KEYS.get(name):
            below = {one.get(key, 0): one for one in lower[name]}
            merged[name] = [_overlay(below.pop(one.get(key, 0), {}), one) for one in upper[name]] + list(below.values())
        elif name == "TagSpecifications":
            merged[name] = lower[name] + upper[name]
        elif isinstance(upper[name], dict) and name != "IamInstanceProfile":
            merged[name] = _overlay(lower[name], upper[name])
    return upper if "NoDevice" in merged else merged


def _find(account: Account, id: str, name: str) -> RecordRow:
    if id and name:
        raise bad_combination("Specify either the ID or the name of a launch template.")
    if id:
        return account.get(TEMPLATE, id)
    if not name:
        raise missing("LaunchTemplateId")
    for row in account.all(TEMPLATE).values():
        if row.data["name"] == name:
            return row
    raise AwsError("InvalidLaunchTemplateName.NotFoundException", f"The launch template '{name}' does not exist.")


def _number(row: RecordRow, version: str) -> str:
    """Return the number of an existing version. An empty name selects the default version."""
    number = str(row.data[key]) if (key := _ALIASES.get(version or "$Default")) else version
    if number not in row.data["versions"]:
        raise AwsError("InvalidLaunchTemplateId.VersionNotFound", f"The template '{row.id}' has no version {version}.")
    return number


def _creator(account: Account) -> str:
    return session.arn if (session := account.caller.aws.session) else user_names.of(account.caller.context).arn


def _names(row: RecordRow) -> Item:
    return {"LaunchTemplateId": row.id, "LaunchTemplateName": row.data["name"]}


def _describe(account: Account, row: RecordRow) -> Item:
    return _names(row) | {
        "CreateTime": timestamp(row.created_at),
        "CreatedBy": row.data["creator"],
        "DefaultVersionNumber": row.data["default"],
        "LatestVersionNumber": row.data["latest"],
        "Tags": tags.shown(account, row.id),
    }


def _describe_version(row: RecordRow, number: str) -> Item:
    version = row.data["versions"][number]
    return _names(row) | {
        "VersionNumber": number,
        "VersionDescription": version["description"] or None,
        "CreateTime": timestamp(version["created_at"]),
        "CreatedBy": version["creator"],
        "DefaultVersion": int(number) == row.data["default"],
        "LaunchTemplateData": version["data"],
    }
