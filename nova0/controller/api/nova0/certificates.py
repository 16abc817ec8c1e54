"""The certificate authority of the caller's project. See docs/how-to/secrets.md."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.formats.times import timestamp

if TYPE_CHECKING:  # The handlers import the service, so that it is loaded only when it is used.
    from nova0.controller.pki.tables import CertificateRow

_PEM = "application/x-pem-file"


@route("GET", "/certificates", needs="reader", returns={"certificates": list})
def index(request: Request) -> dict[str, Any]:
    from nova0.controller.pki import service

    return {"certificates": [_view(row) for row in service.unexpired(request)]}


@route("POST", "/certificates", needs="member", raw=True, success=201, returns={"certificate": object})
def issue(request: Request) -> dict[str, Any]:
    """Issue a certificate. The response has the only copy of its private key."""
    from nova0.controller.pki import service

    row, certificate, private_key = service.issue(request)
    return {"certificate": _view(row) | {"data": certificate, "private_key": private_key}}


@route("GET", "/certificates/root", needs="reader", returns={"certificate": str, "crl_url": str})
def show_root(request: Request) -> dict[str, Any]:
    from nova0.controller.pki import service

    return {"certificate": service.root(request), "crl_url": f"{request.prefix}/crls/{request.project_id}"}


@route("DELETE", "/certificates/<serial>", needs="member", success=204)
def revoke(request: Request, serial: str) -> None:
    from nova0.controller.pki import service

    service.revoke(request, serial)


@route("GET", "/crls/<project_id>", needs="public", gives=_PEM, returns=object)
def show_crl(request: Request, project_id: str) -> Answer:
    from nova0.controller.pki import service

    return Answer(service.revocation_list(request, project_id), headers={"Content-Type": _PEM})


def _view(row: CertificateRow) -> dict[str, Any]:
    return {
        "serial": row.serial,
        "user_id": row.user_id,
        "created_at": timestamp(row.created_at),
        "expires_at": timestamp(row.expires_at),
        "revoked_at": row.revoked_at and timestamp(row.revoked_at),
    }
