"""The actions GetParameter and GetParameters of Systems Manager, with which AWS users look up the ID of an image."""

from __future__ import annotations

from typing import Annotated

import msgspec

from nova0.controller.api.aws import other_services
from nova0.controller.api.aws.message import Message, Response
from nova0.controller.auth.aws_policy import access
from nova0.controller.ec2 import image_parameters, policy, transaction
from nova0.controller.ec2.account import Account, Item
from nova0.controller.errors import AwsError

_Name = Annotated[str, msgspec.Meta(max_length=2048)]


class _GetParameter(msgspec.Struct, rename="pascal"):
    name: _Name

    def run(self, account: Account) -> Item:
        return {"Parameter": _parameter(account, "ssm:GetParameter", self.name)}


class _GetParameters(msgspec.Struct, rename="pascal"):
    names: Annotated[list[_Name], msgspec.Meta(min_length=1, max_length=10)]

    def run(self, account: Account) -> Item:
        found, unknown = [], []
        for name in sorted(set(self.names)):
            try:
                found.append(_parameter(account, "ssm:GetParameters", name))
            except AwsError as error:
                if error.kind != "ParameterNotFound":
                    raise
                unknown.append(name)
        return {"Parameters": found, "InvalidParameters": unknown}


_ACTIONS = {"GetParameter": _GetParameter, "GetParameters": _GetParameters}


def _parameter(account: Account, action: str, name: str) -> Item:
    arn = f"arn:aws:ssm:{account.region}::parameter{name}"
    access.require(account.caller, action, arn)
    id, image = image_parameters.resolve(account, name)
    parameter = {"Name": name, "ARN": arn, "Value": id, "Type": "String", "DataType": "text", "Version": 1}
    return parameter | {"LastModifiedDate": image.created_at}


def respond(message: Message, region: str, body: bytes) -> Response:
    """Answer an authenticated request."""
    if (shape := _ACTIONS.get(other_services.target(message))) is None:
        raise other_services.unsupported(message, "ssm")
    try:
        request = msgspec.json.decode(body, type=shape)
    except (msgspec.DecodeError, RecursionError, UnicodeError) as error:
        raise AwsError("ValidationException", f"The request is invalid: {error}") from None
    content = transaction.run(message.caller.authorized(policy.DESCRIBE, "reader"), region, request.run, write=False)
    headers = {"Content-Type": "application/x-amz-json-1.1", "x-amzn-RequestId": message.request_id}
    return Response(msgspec.json.encode(content), headers=headers)
