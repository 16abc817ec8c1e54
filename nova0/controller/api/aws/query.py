"""The Query API of EC2, and the actions of STS and IAM that clients call to identify their account."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable
from typing import Any

from nova0.config import CONF
from nova0.controller.api.aws import shapes, signing
from nova0.controller.api.aws.message import XML_DECLARATION, Message, Response, decode_form, escape, printable
from nova0.controller.api.http import bodies
from nova0.controller.context import RequestContext
from nova0.controller.ec2 import execution
from nova0.controller.errors import ApiError, AwsError
from nova0.controller.identity.signers import account_id
from nova0.controller.services import Services

NAMESPACES = {
    "ec2": "http://ec2.amazonaws.com/doc/2016-11-15/",
    "sts": "https://sts.amazonaws.com/doc/2011-06-15/",
    "iam": "https://iam.amazonaws.com/doc/2010-05-08/",
}
_COMMON = [
    "Action",
    "Version",
    "AWSAccessKeyId",
    "Signature",
    "SignatureMethod",
    "SignatureVersion",
    "Timestamp",
    "Expires",
]
_AUTHENTICATION = {  # These are the codes of EC2 for the errors of `signing`.
    "AuthorizationHeaderMalformed": ("IncompleteSignature", 400),
    "InvalidAccessKeyId": ("AuthFailure", 401),
    "SignatureDoesNotMatch": ("AuthFailure", 401),
    "RequestTimeTooSkewed": ("RequestExpired", 400),
    "AccessDenied": ("RequestExpired", 400),
}


def _caller_identity(context: RequestContext) -> dict[str, Any]:
    account = account_id(context.project_id)
    return {"UserId": context.user_id, "Account": account, "Arn": f"arn:aws:iam::{account}:user/{context.user_name}"}


IDENTITY_ACTIONS: dict[str, tuple[str, Callable[[RequestContext], dict[str, Any]]]] = {
    "GetCallerIdentity": ("sts", _caller_identity),
    "ListAccountAliases": ("iam", lambda context: {"AccountAliases": [context.project_name], "IsTruncated": False}),
}


def serve(services: Services, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
    message = Message(services, environ)
    return message.respond(start_response, lambda: _handle(message), lambda error: _error(message, error))


def _handle(message: Message) -> Response:
    length = bodies.declared_length(message.environ)
    if (length or 0) > bodies.PUBLIC_MOST_BYTES:
        raise AwsError("RequestEntityTooLarge", f"A request can have at most {bodies.PUBLIC_MOST_BYTES} bytes.", 413)
    body = bodies.read_whole(message.environ, length, bodies.PUBLIC_MOST_BYTES)
    is_form = message.headers.get("content-type", "").startswith("application/x-www-form-urlencoded")
    fields = dict([*message.query, *decode_form(body.decode(errors="replace") if is_form else "")])
    name, region, service = fields.get("Action", ""), CONF.aws.region, _service(message)
    if signing.is_v4(message):
        _, region, service, _ = signing.verify_v4(message, hashlib.sha256(body).hexdigest()).scope.split("/")
    elif "Signature" in fields:
        signing.verify_query_v2(message, fields)
        service = IDENTITY_ACTIONS[name][0] if name in IDENTITY_ACTIONS else "ec2"
    else:
        raise AwsError("MissingAuthenticationToken", "The request must be signed.", 403)
    if service != "ec2" and IDENTITY_ACTIONS.get(name, [None])[0] != service:
        raise AwsError("InvalidAction", f"nova0 does not support the action {name} of the service {service}.")
    if not name:
        raise AwsError("MissingAction", "The request must contain the parameter Action.")
    given = {key: value for key, value in fields.items() if key not in _COMMON and not key.startswith("X-Amz-")}
    request_id = message.request_id
    if service == "ec2":
        action = execution.find(name)
        if not action.is_read:
            message.trace(f"EC2 {name}")
        result = execution.execute(message.caller, region, action, shapes.parse(name, given))
        inner = f"<requestId>{request_id}</requestId>{shapes.render(name, result)}"
    else:
        inner = f"<{name}Result>{shapes.render(name, IDENTITY_ACTIONS[name][1](message.caller.context))}</{name}Result>"
        inner += f"<ResponseMetadata><RequestId>{request_id}</RequestId></ResponseMetadata>"
    return _document(message, f'<{name}Response xmlns="{NAMESPACES[service]}">{inner}</{name}Response>', 200)


def _service(message: Message) -> str:
    """Return the service that the request claims to be signed for, which determines the form of its errors."""
    authorization = message.headers.get("authorization", "")
    return next((name for name in NAMESPACES if f"/{name}/aws4_request" in authorization), "ec2")


def _error(message: Message, error: ApiError) -> Response:
    error, is_ec2 = execution.translate(error), _service(message) == "ec2"
    code, status = _AUTHENTICATION.get(error.kind, (error.kind, error.code))
    if not is_ec2 and code == "AuthFailure":
        code, status = "InvalidClientTokenId" if error.kind == "InvalidAccessKeyId" else error.kind, 403
    details = f"<Code>{code}</Code><Message>{escape(printable(error.message))}</Message>"
    if is_ec2:
        text = (
            f"<Response><Errors><Error>{details}</Error></Errors><RequestID>{message.request_id}</RequestID></Response>"
        )
    else:
        details = f"<Error><Type>{'Sender' if status < 500 else 'Receiver'}</Type>{details}</Error>"
        text = f"<ErrorResponse>{details}<RequestId>{message.request_id}</RequestId></ErrorResponse>"
    return _document(message, text, status)


def _document(message: Message, text: str, status: int) -> Response:
    headers = {"Content-Type": "text/xml;charset=UTF-8", "x-amzn-RequestId": message.request_id}
    return Response((XML_DECLARATION + text).encode(), status, headers)
