"""The action GetParameter of Systems Manager, with which AWS users look up the ID of an image."""

from __future__ import annotations

from typing import Annotated

import msgspec

from nova0.controller.api.aws import other_services
from nova0.controller.api.aws.message import Message, Response
from nova0.controller.auth.aws_policy import access
from nova0.controller.ec2 import image_parameters, policy, transaction
from nova0.controller.errors import AwsError


class _Request(msgspec.Struct, rename="pascal"):
    name: Annotated[str, msgspec.Meta(max_length=2048)]


def respond(message: Message, region: str, body: bytes) -> Response:
    """Answer an authenticated request."""
    if other_services.target(message) != "GetParameter":
        raise other_services.unsupported(message, "ssm")
    try:
        name = msgspec.json.decode(body, type=_Request).name
    except (msgspec.DecodeError, RecursionError, UnicodeError) as error:
        raise AwsError("ValidationException", f"The request is invalid: {error}") from None
    caller, arn = message.caller.authorized(policy.DESCRIBE, "reader"), f"arn:aws:ssm:{region}::parameter{name}"
    access.require(caller, "ssm:GetParameter", arn)
    id, image = transaction.run(caller, region, lambda account: image_parameters.resolve(account, name), write=False)
    parameter = {"Name": name, "ARN": arn, "Value": id, "Type": "String", "DataType": "text", "Version": 1}
    content = {"Parameter": parameter | {"LastModifiedDate": image.created_at}}
    headers = {"Content-Type": "application/x-amz-json-1.1", "x-amzn-RequestId": message.request_id}
    return Response(msgspec.json.encode(content), headers=headers)
