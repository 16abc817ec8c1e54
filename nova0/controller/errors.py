"""Why a request is refused: one vocabulary for all services, each class with its HTTP status.

The message is for the person who asked. Raised inside a transaction, an error undoes all of it.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import Any, ClassVar

# Python 3.13 changed the phrases of these statuses.
_STATUS_NAMES = {413: "TooLarge", 414: "UriTooLong", 416: "InvalidRange", 422: "Unprocessable"}


class ApiError(Exception):
    """A service refuses a request. Each front end turns the error into its own response format.

    `code` is the HTTP status. Programs distinguish errors by `error_code` and `resource`, never by `message`.
    `kind` names a specific cause, such as SecurityGroupInUse; the Network, Placement and mesh APIs show it to clients.
    `resource` is the kind of resource that the error is about, such as `security_group`. `data` holds the additional
    fields of a mesh or Placement error.
    """

    def __init__(
        self,
        code: int,
        message: str,
        *,
        kind: str = "",
        resource: str = "",
        headers: dict[str, str] | None = None,
        data: dict[str, Any] | None = None,
    ) -> None:
        super().__init__(message)
        self.code, self.message, self.kind, self.headers = code, message, kind, headers or {}
        self.data, self.resource = data or {}, resource

    @property
    def error_code(self) -> str:
        """Return the stable name of the cause: `kind`, or else the name of the status, such as NotFound."""
        return self.kind or _STATUS_NAMES.get(self.code) or self.title.replace(" ", "")

    @property
    def title(self) -> str:
        return HTTPStatus(self.code).phrase


class AwsError(ApiError):
    """An error of the EC2 or S3 API. Its `kind` is AWS's error code, such as InvalidVpcID.NotFound."""

    def __init__(self, kind: str, message: str, code: int = 400) -> None:
        super().__init__(code, message, kind=kind)


class Refused(ApiError):
    """Root of errors with a status of their own. `kind`: Neutron's error type, where it is not the usual one."""

    status: ClassVar[int] = 400
    usual_kind: ClassVar[str] = ""

    def __init__(self, message: str, kind: str = "", *, resource: str = "") -> None:
        super().__init__(self.status, message, kind=kind or self.usual_kind, resource=resource)


class BadRequest(Refused):
    """The request names something that does not exist or does not fit."""

    usual_kind = "BadRequest"


class Forbidden(Refused):
    """Not for this caller, or over a quota."""

    status = 403
    usual_kind = "Forbidden"


class NotFound(Refused):
    """No such object, or not visible to this caller."""

    status = 404

    @classmethod
    def of(cls, what: str, name: str, kind: str = "") -> NotFound:
        """`NotFound.of("Network", id)`: "Network <id> could not be found."."""
        resource = what.lower().replace(" ", "_").replace("instance", "server")
        return cls(f"{what} {name} could not be found.", kind or f"{what.replace(' ', '')}NotFound", resource=resource)


class Conflict(Refused):
    """The object's present state does not allow it."""

    status = 409
    usual_kind = "Conflict"


class Gone(Refused):
    """OpenStack has removed it."""

    status = 410


class Unimplemented(Refused):
    """nova0 does not do this."""

    status = 501
