"""The Query APIs of EC2, IAM and STS."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Iterable
from typing import Any

from nova0.config import CONF
from nova0.controller.api.aws import other_services, routing, shapes, signing, ssm
from nova0.controller.api.aws.message import XML_DECLARATION, Message, Response, decode_form, escape, printable
from nova0.controller.api.http import bodies
from nova0.controller.auth.aws_policy import user_names
from nova0.controller.auth.aws_policy.requester import account_id
from nova0.controller.caller import Caller
from nova0.controller.db.activity.subjects import Subject
from nova0.controller.ec2 import execution
from nova0.controller.errors import ApiError, AwsError
from nova0.controller.iam import registry as iam
from nova0.controller.services import Services
from nova0.system import plugins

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
    "SecurityToken",
]
_IDENTIFIER = re.compile(r"(?!AccessKey)[A-Za-z]+Id(\.1)?|(Group|InstanceProfile|Key|Role|User)Name")
_AUTHENTICATION = {  # These are the codes of EC2 for the errors of `signing`.
    "AuthorizationHeaderMalformed": ("IncompleteSignature", 400),
    "InvalidAccessKeyId": ("AuthFailure", 401),
    "SignatureDoesNotMatch": ("AuthFailure", 401),
    "RequestTimeTooSkewed": ("RequestExpired", 400),
    "AccessDenied": ("RequestExpired", 400),
}


def _caller_identity(caller: Caller) -> dict[str, Any]:
    context, session = caller.context, caller.aws.session
    arn = session.arn if session else caller.store.read(lambda: user_names.of(context).arn)
    return {"UserId": (session or context).user_id, "Account": account_id(context.project_id), "Arn": arn}


IDENTITY_ACTIONS: dict[str, tuple[str, Callable[[Caller], dict[str, Any]]]] = {  # These need no role.
    "GetCallerIdentity": ("sts", _caller_identity),
    "ListAccountAliases": (
        "iam",
        lambda caller: {"AccountAliases": [caller.context.project_name], "IsTruncated": False},
    ),
}
list(plugins.modules("nova0.controller.iam.actions"))


def serve(services: Services, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
    message = Message(services, environ)
    return message.respond(start_response, lambda: _handle(message), lambda error: _error(message, error))


def _handle(message: Message) -> Response:
    if _service(message) not in (*NAMESPACES, "ssm"):
        raise other_services.unsupported(message, _service(message))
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
        service = _owner(name)
    else:
        raise AwsError("MissingAuthenticationToken", "The request must be signed.", 403)
    if service == "ssm":
        return ssm.respond(message, region, body)
    if service not in ("ec2", _owner(name)):
        raise AwsError("InvalidAction", f"nova0 does not support the action {name} of the service {service}.")
    if not name:
        raise AwsError("MissingAction", "The request must contain the parameter Action.")
    given = {key: value for key, value in fields.items() if key not in _COMMON and not key.startswith("X-Amz-")}
    request_id = message.request_id
    if service == "ec2":
        action = execution.find(name)
        if not action.is_read:
            message.trace(f"EC2 {name}")
            message.record(f"ec2.{name}", _subject(name, given))
        result = execution.execute(message.caller, region, action, shapes.parse(name, given))
        inner = f"<requestId>{request_id}</requestId>{shapes.render(name, result)}"
    else:
        result = _identity_result(message, service, name, given)
        inner = f"<{name}Result>{shapes.render(name, result) if result else ''}</{name}Result>"
        inner += f"<ResponseMetadata><RequestId>{request_id}</RequestId></ResponseMetadata>"
    return _document(message, f'<{name}Response xmlns="{NAMESPACES[service]}">{inner}</{name}Response>', 200)


def _subject(name: str, given: dict[str, str]) -> Subject:
    """Return the kind of resource in an action's name, and the first parameter that identifies a resource."""
    names = (value for key, value in given.items() if _IDENTIFIER.fullmatch(key))
    return Subject(re.sub("^[A-Z][a-z]+", "", name).lower(), name=next(names, ""))


def _owner(name: str) -> str:
    """Return the service that has an action."""
    return IDENTITY_ACTIONS[name][0] if name in IDENTITY_ACTIONS else "iam" if name in iam.ACTIONS else "ec2"


def _identity_result(message: Message, service: str, name: str, given: dict[str, str]) -> dict[str, Any]:
    if service == "iam" and message.caller.aws.session:
        raise ApiError(403, "The keys of an instance cannot use IAM.")
    if name in IDENTITY_ACTIONS:
        return IDENTITY_ACTIONS[name][1](message.caller)
    if not iam.is_read(name):
        message.trace(f"IAM {name}")
        message.record(f"iam.{name}", _subject(name, given))
    return iam.execute(message.caller, name, shapes.parse(name, given))


def _service(message: Message) -> str:
    """Return the service that the request claims to be signed for, which determines the form of its errors."""
    return routing.signed_service(message.environ) or "ec2"


def _error(message: Message, error: ApiError) -> Response:
    error, is_ec2 = execution.translate(error), _service(message) == "ec2"
    code, status = _AUTHENTICATION.get(error.kind, (error.kind, error.code))
    if not is_ec2 and code == "AuthFailure":
        code, status = "InvalidClientTokenId" if error.kind == "InvalidAccessKeyId" else error.kind, 403
    if not is_ec2 and code == "UnauthorizedOperation":
        code = "AccessDenied"
    if _service(message) not in NAMESPACES and not other_services.uses_xml(message, _service(message)):
        return other_services.error_response(message, code, printable(error.message), status)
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
