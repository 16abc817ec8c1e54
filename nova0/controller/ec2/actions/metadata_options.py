"""The MetadataOptions of instances."""

from __future__ import annotations

import re
from typing import Any

from msgspec.structs import replace

from nova0.config import CONF
from nova0.controller.compute.service import server_metadata
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.ec2.account import Account, Item, invalid
from nova0.controller.ec2.kinds import INSTANCE
from nova0.controller.ec2.registry import action
from nova0.controller.errors import AwsError
from nova0.controller.servers import instances, preconditions
from nova0.objects.capabilities import VM, vm_mode
from nova0.objects.instance_profile import MAX_HOPS, MetadataOptions

SERVICE_VERSION = 6
_DISABLED = ("HttpProtocolIpv6", "InstanceMetadataTags")
MEMBERS = {"MetadataOptions": "HttpEndpoint HttpPutResponseHopLimit HttpTokens"}
FIXED = {f"MetadataOptions.{name}": ("disabled",) for name in _DISABLED}
_ENDPOINT, _TOKENS = ("disabled", "enabled"), ("optional", "required")  # The second value stands for true.


@action("compute PUT /servers/{id}", fixed=dict.fromkeys(_DISABLED, ("disabled",)))
def modify_instance_metadata_options(
    account: Account,
    instance_id: str,
    http_endpoint: str = "",
    http_tokens: str = "",
    http_put_response_hop_limit: int | None = None,
) -> Item:
    row = instances.require_local(account.get(INSTANCE, instance_id))
    if row.host and not account.caller.services.hosts.is_alive(row.host):
        raise AwsError("IncorrectInstanceState", f"The host of '{instance_id}' is unreachable. Retry later.")
    options = change(account, row, **_fields(http_endpoint, http_tokens, http_put_response_hop_limit))
    return {"InstanceId": instance_id, "InstanceMetadataOptions": describe(options) | {"State": "pending"}}


def requested(account: Account, given: Item, *, has_profile: bool) -> MetadataOptions:
    """Return the settings for a launch. AWS's default hop limit of 1 applies only if tokens are required."""
    tokens = given.get("HttpTokens", "")
    hop_limit = given.get("HttpPutResponseHopLimit", 1 if tokens == "required" else None)
    fields = _fields(given.get("HttpEndpoint", ""), tokens, hop_limit)
    return _completed(account, MetadataOptions(has_profile=has_profile, **fields))


def needs_config_drive(options: MetadataOptions, image: ImageRow) -> bool:
    """Return whether a guest gets its first configuration from a drive, because OpenStack images send no token."""
    return (options.requires_token or not options.is_enabled) and vm_mode(image.properties) == VM


def change(account: Account, row: InstanceRow, **fields: Any) -> MetadataOptions:
    options = _completed(account, replace(row.spec.metadata_options, **fields))
    server_metadata.set_options(account.caller, row.uuid, options)
    return options


def describe(options: MetadataOptions) -> Item:
    return dict.fromkeys(_DISABLED, "disabled") | {
        "State": "applied",
        "HttpEndpoint": _ENDPOINT[options.is_enabled],
        "HttpTokens": _TOKENS[options.requires_token],
        "HttpPutResponseHopLimit": options.hop_limit,
    }


def _fields(endpoint: str, tokens: str, hop_limit: int | None) -> dict[str, Any]:
    if endpoint not in ("", *_ENDPOINT) or tokens not in ("", *_TOKENS):
        raise invalid("HttpEndpoint must be enabled or disabled, and HttpTokens must be optional or required.")
    if hop_limit is not None and not 1 <= hop_limit <= MAX_HOPS:
        raise invalid(f"HttpPutResponseHopLimit must be between 1 and {MAX_HOPS}.")
    return (
        ({"is_enabled": endpoint == "enabled"} if endpoint else {})
        | ({"requires_token": tokens == "required"} if tokens else {})
        | ({"hop_limit": hop_limit} if hop_limit else {})
    )


def _completed(account: Account, options: MetadataOptions) -> MetadataOptions:
    """Add the region and the account, and refuse settings that a host would ignore."""
    if replace(options, region="", account_id="") != MetadataOptions():
        preconditions.all_hosts_have(SERVICE_VERSION, "An instance with metadata options or a profile")
    region = account.region if re.fullmatch("[a-z0-9-]{1,40}", account.region) else CONF.aws.region
    return replace(options, region=options.region or region, account_id=account.id)
