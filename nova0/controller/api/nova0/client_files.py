"""What a client needs to use this cloud, as files to download: clouds.yaml, openrc, and the CA of the API.

They are for anybody: they hold no secret, and do not tell whether there is such a user. Clients ask for the password.
"""

from __future__ import annotations

import hashlib
import shlex
from pathlib import Path

from nova0.config import CONF
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.errors import BadRequest, NotFound

_NAME = {"type": "string", "minLength": 1, "maxLength": 255}
_WHO = {"user": _NAME, "project": _NAME, "domain_id": _NAME}
_FOLDER = ".config/openstack"  # in a home: where clients look for clouds.yaml
_ASK = """printf 'Password of %s: ' "$OS_USERNAME" >&2
stty -echo 2>/dev/null
IFS= read -r OS_PASSWORD
stty echo 2>/dev/null
echo >&2
export OS_PASSWORD
"""


@route("GET", "/client/clouds.yaml", needs="public", query=_WHO, query_strict="2.1", gives="text/plain")
def clouds_yaml(request: Request) -> Answer:
    """For `user`, in `project` (default: that of its name) of `domain_id` (default: default)."""
    import yaml  # The controller starts faster without it.

    entry = {"auth": _auth(request), "region_name": request.services.region, "identity_api_version": "3"}
    if ca := _ca(request):
        entry["cacert"] = f"~/{_FOLDER}/{_file_name(ca)}"
    return _file("clouds.yaml", yaml.safe_dump({"clouds": {"nova0": entry}}, sort_keys=False, allow_unicode=True))


@route("GET", "/client/openrc", needs="public", query=_WHO, query_strict="2.1", gives="text/plain")
def openrc(request: Request) -> Answer:
    """The same for a shell to source. It holds the CA, and puts that where clouds.yaml expects it."""
    values = _auth(request) | {"region_name": request.services.region, "identity_api_version": "3"}
    lines = [
        "# For OpenStack's clients: . ./openrc",
        "unset $(env | sed -n 's/^\\(OS_[A-Z0-9_]*\\)=.*/\\1/p') OS_CLOUD",
    ]
    lines += [f"export OS_{name.upper()}={shlex.quote(value)}" for name, value in values.items()]
    if ca := _ca(request):
        lines += [
            f'export OS_CACERT="$HOME/{_FOLDER}/{_file_name(ca)}"',
            f'mkdir -p "$HOME/{_FOLDER}" && printf %s {shlex.quote(ca)} > "$OS_CACERT"',
        ]
    return _file("openrc", "\n".join([*lines, _ASK]))


@route("GET", "/client/ca.pem", needs="public", gives="text/plain")
def ca_pem(request: Request) -> Answer:
    """Under the name by which clouds.yaml knows it."""
    ca = _ca(request)
    if not ca:
        raise NotFound("This cloud has no CA certificate for this address: TLS is disabled, or another CA is used.")
    return _file(_file_name(ca), ca)


def _auth(request: Request) -> dict[str, str]:
    asked = {name: request.query.get(name) or "" for name in _WHO}
    if not asked["user"]:
        raise BadRequest("user is required, for example ?user=alice&project=class.")
    for name, value in asked.items():
        if not value.isprintable():
            raise BadRequest(f"{name} contains an invalid character.")
    return {
        "auth_url": request.services.url("/identity/v3"),
        "username": asked["user"],
        "project_name": asked["project"] or asked["user"],
        "user_domain_id": asked["domain_id"] or "default",
        "project_domain_id": asked["domain_id"] or "default",
    }


def _ca(request: Request) -> str:
    """In PEM; "" unless the API shows the certificate that nova0 made for it."""
    if request.services.original:  # The client uses an ACME name.
        return ""
    folder = request.services.state_dir / "tls"
    shown = CONF.api.tls_cert_file if "tls_cert_file" in CONF.api else None
    return (
        (folder / "ca.pem").read_text() if shown and Path(shown).resolve() == (folder / "server.pem").resolve() else ""
    )


def _file_name(ca: str) -> str:
    """Of its own for each cloud: a user may have several."""
    return f"nova0-ca-{hashlib.sha256(ca.encode()).hexdigest()[:12]}.pem"


def _file(name: str, text: str) -> Answer:
    headers = {
        "Content-Type": "text/plain; charset=utf-8",
        "Content-Disposition": f'attachment; filename="{name}"',
        "X-Content-Type-Options": "nosniff",
    }
    return Answer(text.encode(), headers=headers)
