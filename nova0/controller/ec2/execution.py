"""Executes an EC2 action: authorization, DryRun, ClientToken, and the translation of errors to AWS's codes."""

from __future__ import annotations

import hashlib
from dataclasses import replace

import msgspec

from nova0.controller.auth.aws_policy import access
from nova0.controller.caller import Caller
from nova0.controller.ec2 import kinds, policy, transaction
from nova0.controller.ec2.account import Account, Item, derived_id, invalid
from nova0.controller.ec2.actions import vpcs
from nova0.controller.ec2.registry import ACTIONS, VARIANTS, Action
from nova0.controller.errors import ApiError, AwsError
from nova0.system import plugins
from nova0.system.threads import offload_for

list(plugins.modules("nova0.controller.ec2.actions"))
_QUOTAS = {
    "floating_ip": "AddressLimitExceeded",
    "keypair": "KeyPairLimitExceeded",
    "network": "SubnetLimitExceeded",
    "port": "NetworkInterfaceLimitExceeded",
    "router": "VpcLimitExceeded",
    "security_group": "SecurityGroupLimitExceeded",
    "security_group_rule": "RulesPerSecurityGroupLimitExceeded",
    "server": "InstanceLimitExceeded",
    "flavor": "VcpuLimitExceeded",
    "snapshot": "SnapshotLimitExceeded",
    "subnet": "SubnetLimitExceeded",
    "volume": "VolumeLimitExceeded",
}
_KINDS = {
    "IpAddressAlreadyAllocated": "InvalidIPAddress.InUse",
    "IpAddressGenerationFailure": "InsufficientFreeAddressesInSubnet",
    "NetworkInUse": "DependencyViolation",
    "RouterExternalGatewayInUseByFloatingIp": "DependencyViolation",
    "RouterInterfaceInUseByFloatingIP": "DependencyViolation",
    "RouterInterfaceInUseByRoute": "DependencyViolation",
    "RouterInUse": "DependencyViolation",
    "SecurityGroupInUse": "DependencyViolation",
    "SecurityGroupRuleExists": "InvalidPermission.Duplicate",
    "SubnetInUse": "DependencyViolation",
}


class _NoDefaultVpc(Exception):
    """The project uses EC2 for the first time."""


def find(name: str) -> Action:
    if name not in ACTIONS:
        raise AwsError("InvalidAction", f"nova0 does not support the action {name}.")
    return ACTIONS[name]


def execute(caller: Caller, region: str, action: Action, parameters: Item) -> Item:
    """Run an action in one transaction. A dry run does all of its work and then rolls back."""
    needs = policy.CALLS.get(action.call, "member")
    authorized = caller.authorized(action.call, needs)
    _apply_role(caller, action, parameters)
    if not all(one.get("Tags") for one in parameters.get("TagSpecifications", ())):
        raise invalid("Tag specification must have at least one tag")
    if authorized.context.is_admin and not action.keeps_admin_role:
        authorized = replace(
            authorized, context=replace(authorized.context, roles=authorized.context.roles - {"admin"})
        )
    if (variant := VARIANTS.get(action.name)) and parameters.get(variant[0]):
        action, arguments = replace(action, function=variant[1]), {"parameters": parameters}
    else:
        arguments = action.arguments(parameters)
    if action.prepare:
        arguments = offload_for(caller.context.project_id, action.prepare, arguments)

    is_dry_run = bool(parameters.get("DryRun"))
    needs_vpc = not action.is_read or ("member" in caller.context.roles and not is_dry_run)

    def attempt(account: Account) -> Item:
        if needs_vpc and not account.record(kinds.default_vpc_id(account)).data:
            if not is_dry_run:
                raise _NoDefaultVpc
            _create_default_vpc(account)  # It is rolled back with the rest.
        result = _once(account, action, parameters, arguments)
        if is_dry_run:
            raise AwsError("DryRunOperation", "Request would have succeeded, but DryRun flag is set.", 412)
        return result

    try:
        return transaction.run(authorized, region, attempt, write=not action.is_read)
    except _NoDefaultVpc:
        transaction.run(authorized, region, _create_default_vpc, write=True)
        return transaction.run(authorized, region, attempt, write=not action.is_read)


def translate(error: ApiError) -> AwsError:
    """Return the EC2 form of a service's error."""
    if isinstance(error, AwsError):
        return error
    if error.kind == "OverQuota" or error.code == 413:
        return AwsError(_QUOTAS.get(error.resource, "ResourceLimitExceeded"), error.message)
    if error.kind in _KINDS:
        return AwsError(_KINDS[error.kind], error.message)
    if error.code == 403:
        return AwsError("UnauthorizedOperation", error.message, 403)
    if error.code == 409:
        is_server = error.resource in ("server", "volume_attachment")
        return AwsError("IncorrectInstanceState" if is_server else "IncorrectState", error.message)
    if error.code == 501:
        return AwsError("UnsupportedOperation", error.message)
    if error.code >= 500:
        return (
            AwsError("InternalError", error.message, 500)
            if error.code == 500
            else AwsError("Unavailable", error.message, 503)
        )
    return invalid(error.message)


def _apply_role(caller: Caller, action: Action, parameters: Item) -> None:
    """Raise ApiError if the caller is an instance that may not perform the action."""
    access.require(caller, f"ec2:{action.name}")
    if parameters.get("TagSpecifications"):
        access.require(caller, "ec2:CreateTags")
    if caller.aws.session and "KeyPair" in action.name:
        raise ApiError(
            403, "The keys of an instance cannot manage key pairs, which belong to users and not to projects."
        )


def _create_default_vpc(account: Account) -> None:
    """Create the default VPC with a member's rights, which the caller of a custom role may lack."""
    caller = account.caller
    account.caller = replace(caller, context=replace(caller.context, roles=frozenset({"reader", "member"})))
    vpcs.create_default(account)
    account.caller = caller


def _once(account: Account, action: Action, parameters: Item, arguments: Item) -> Item:
    """Run the action, unless a request with the same ClientToken has succeeded. In that case, return its result."""
    if not (token := parameters.get("ClientToken")):
        return _call(account, action, arguments)
    if len(token) > 64:
        raise invalid("ClientToken can have at most 64 characters.")
    id = derived_id("token", action.name, token)
    digest = hashlib.sha256(msgspec.json.encode(parameters | {"DryRun": False}, order="sorted")).hexdigest()
    if not (earlier := account.record(id).data):
        earlier = account.save(id, digest=digest, result=_call(account, action, arguments)).data
    if earlier["digest"] != digest:
        raise AwsError("IdempotentParameterMismatch", "This ClientToken was already used with other parameters.")
    return dict(earlier["result"])


def _call(account: Account, action: Action, arguments: Item) -> Item:
    """Return the function's own result even if it is empty, because a call after the commit may fill it."""
    result = action.function(account, **arguments)
    return {} if result is None else result
