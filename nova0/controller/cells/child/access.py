"""Links this cloud to a parent, revokes the link, and authenticates the parent's requests."""

from __future__ import annotations

import base64
import hashlib
import hmac
import logging
import re
import secrets
from pathlib import Path

import msgspec

from nova0.config import CONF
from nova0.controller.auth.tokens import PARENT_METHOD, Claims, Identity, TokenInvalid, is_parent
from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.cells import topology
from nova0.controller.cells.parent.client import TOKEN_PREFIX, UPLINK
from nova0.controller.cells.parent.links import INVITATION_PREFIX
from nova0.controller.cells.tables import ParentRequestRow
from nova0.controller.cells.topology import Parent
from nova0.controller.db.base_table import now
from nova0.controller.db.identity_tables import DomainRow, ProjectRow, UserRow
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.db.store import Store, steady_now
from nova0.controller.errors import Conflict, Forbidden, NotFound
from nova0.controller.identity.parent_copies import ensure_domain
from nova0.controller.specs import registry
from nova0.objects.cell import MAX_DEPTH, Invitation, LinkRequest

LOG = logging.getLogger(__name__)
INVITATION_LIFETIME_S = 3600
INVITATION_FACT = "cell_invitation"
_TOKEN = re.compile(r"([0-9a-f]{64})(?::([A-Za-z0-9._-]{1,128}):([A-Za-z0-9._-]{1,128}))?")
# The parent cannot reach the Identity API or any other way to obtain a credential that would outlive its link.
_MEMBER_PATHS = (
    *(f"/{api}/" for api in registry.per_site_apis()),
    *(path for spec in registry.specs() for path in spec.parent_paths),
)


@service_call("compute POST /cell-tokens", needs="admin", resource="cell")
def invite(caller: Caller) -> str:
    """Return a token with which one parent can link this cloud. It replaces any earlier token."""
    services, secret = caller.services.configured, secrets.token_hex(32)
    if not services.public_url.startswith("https:"):
        raise Conflict("A cell needs TLS. Restart this cloud with `nova0 up --public ADDRESS`.")
    own, configured = services.state_dir / "tls", CONF.api.tls_cert_file if "tls_cert_file" in CONF.api else None
    is_supplied = bool(configured) and Path(str(configured)).resolve() != (own / "server.pem").resolve()
    try:
        text = (Path(str(configured)) if is_supplied else own / "ca.pem").read_text()
    except (OSError, UnicodeDecodeError):
        raise Conflict("The API's certificate cannot be read. Set [api] tls_cert_file.") from None
    # The file of a supplied certificate may also contain its private key.
    certificates = re.findall(r"-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]{1,8000}-----END CERTIFICATE-----", text)
    invitation = Invitation(
        url=services.public_url, secret=secret, certificates="\n".join(certificates), uses_system_trust=is_supplied
    )
    caller.store.write(
        lambda: FactRow.put(name=INVITATION_FACT, value=[_digest(secret), steady_now() + INVITATION_LIFETIME_S])
    )
    LOG.info("user %s created a cell token", caller.context.user_id)
    return INVITATION_PREFIX + base64.urlsafe_b64encode(msgspec.json.encode(invitation)).decode().rstrip("=")


@service_call("compute DELETE /cell-parent", needs="admin", resource="cell")
@transactional
def revoke(caller: Caller) -> None:
    """Invalidate the parent's credential and any unused token. The parent's projects and servers stay."""
    had_token = FactRow.delete().where(FactRow.name == INVITATION_FACT).execute()
    if topology.parent() is None and not had_token:
        raise NotFound("This cloud has no parent.")
    topology.set_parent(None)


def link(caller: Caller, request: LinkRequest) -> None:
    """Exchange an invitation for the parent's own secret. The caller must have authenticated with the invitation."""

    def save() -> None:
        if not _is_invitation(request.invitation):
            raise Forbidden("The token has expired or was already used. Run `nova0 cell token` again.")
        own, current = topology.ensure_id(), topology.parent()
        below = topology.sites_below()
        if {own, *(site.id for site in below)} & set(request.ancestors):
            raise Conflict("The link would form a cycle, because this cloud is the new parent or is above it.")
        if own in request.descendants:
            raise Conflict("This cloud is already below the new parent, under another name.")
        if request.expected_id not in (None, own):
            raise Conflict(f"The name {request.name} belongs to another cloud. Choose another name.")
        if current and current.id != request.ancestors[-1]:
            raise Conflict("This cloud already has a parent. Run `nova0 cell revoke` on it first.")
        if len(request.ancestors) + max((site.path.count("/") + 1 for site in below), default=0) > MAX_DEPTH:
            raise Conflict(f"Cells can be nested at most {MAX_DEPTH} levels deep.")
        digest = _digest(request.secret)
        parent = Parent(name=request.name, ancestors=request.ancestors, secret_digest=digest, linked_at=now())
        topology.set_parent(parent)
        FactRow.delete().where(FactRow.name == INVITATION_FACT).execute()
        if current is None:  # A parent that had removed this cell counts generations from the start again.
            ParentRequestRow.delete().execute()
        ensure_domain(parent.id)

    caller.store.write(save)
    LOG.info("a parent linked this cloud as the cell %s", request.name)


def unlink(caller: Caller) -> None:
    """End the link at the parent's request."""
    require_parent(caller)
    caller.store.write(lambda: topology.set_parent(None))
    LOG.info("the parent removed this cell")


def authenticate(store: Store, token: str, path: str) -> Identity:
    """Return the identity of a parent for a request to `path`. Raise TokenInvalid or Forbidden."""
    found = _TOKEN.fullmatch(token.removeprefix(TOKEN_PREFIX))
    if found is None or not (path.startswith(f"{UPLINK}/") or (found[2] and path.startswith(_MEMBER_PATHS))):
        raise TokenInvalid("a parent's credential is not valid for this request")
    return store.read(lambda: look_up(*holder_of(token)))


def holder_of(token: str) -> tuple[str, str, str]:
    """Return the arguments of `look_up` for a well-formed credential of a parent."""
    secret, project_id, user_id, *_ = *token.strip().removeprefix(TOKEN_PREFIX).split(":"), "", ""
    return _digest(secret), project_id, user_id


def require_parent(caller: Caller) -> str:
    """Return the ID of the domain that holds the parent's projects. Raise Forbidden unless the caller is the parent."""
    if not is_parent(caller.identity) or not caller.who.user_domain[0]:
        raise Forbidden("Only the parent of this cell can make this request.")
    return caller.who.user_domain[0]


def look_up(secret_digest: str, project_id: str, user_id: str) -> Identity:
    """In a transaction, return the identity of the parent or of its user. Raise TokenInvalid or Forbidden."""
    parent = topology.parent()
    claims = Claims(user_id="", methods=[PARENT_METHOD], scope="", scope_id="", issued_at=0, expires_at=0, audit_ids=[])
    if parent is None or not hmac.compare_digest(parent.secret_digest, secret_digest):
        raise TokenInvalid("the link was revoked")
    if not project_id:
        return Identity(claims=claims, user_id="", user_name="", user_domain=(parent.id, ""))
    project, domain = ProjectRow.one("id", project_id), DomainRow.one("id", parent.id)
    if project is None or project.domain_id != parent.id or UserRow.one("id", user_id):
        raise Forbidden("The project or the user does not belong to the parent.")
    if not project.enabled or domain is None or not domain.enabled:
        raise Forbidden(f"The administrator of this site has disabled project {project.name}.")
    return Identity(
        claims=claims,
        user_id=user_id,
        user_name=user_id,
        user_domain=(domain.id, domain.name),
        project_id=project.id,
        project_name=project.name,
        project_domain=(domain.id, domain.name),
        roles=[("member", "member")],
    )


def _is_invitation(secret: str) -> bool:
    row = FactRow.one("name", INVITATION_FACT)
    return row is not None and hmac.compare_digest(row.value[0], _digest(secret)) and steady_now() < row.value[1]


def _digest(secret: str) -> str:
    return hashlib.sha256(secret.encode()).hexdigest()
