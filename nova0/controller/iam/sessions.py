"""Issues and verifies the temporary keys of instances.

Keys are derived from their session token, so nothing is stored. Their rights are looked up for every request.
"""

from __future__ import annotations

import base64
import re
import time
from dataclasses import replace

from nova0.controller.auth.aws_policy.requester import RoleSession, account_id
from nova0.controller.auth.tokens import Identity, TokenInvalid, look_up
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.identity_tables import UserRow
from nova0.controller.iam import associations, entities, managed_policies
from nova0.controller.iam.tables import EntityRow
from nova0.controller.identity import login
from nova0.controller.identity.signers import TEMPORARY_PREFIX, Signer
from nova0.controller.services import Services
from nova0.objects.instance_profile import TemporaryKeys
from nova0.objects.states import VmState

ROTATION_S = 3600
LIFETIME_S = 6 * 3600
_MAX_ROLES = frozenset({"reader", "member"})
_TOKEN = re.compile(r"(iip-assoc-[0-9a-f]{17})\.([A-Z0-9]{21})\.([0-9]{1,12})")


def issue(services: Services, server: InstanceRow) -> TemporaryKeys | None:
    """Return the current keys of a server, or None if it has no role. Call this function in a transaction."""
    association = associations.of(server)
    if association is None or (role := _role_of(association)) is None:
        return None
    issued_at = int(time.time()) // ROTATION_S * ROTATION_S
    token = f"{association.id}.{role.id}.{issued_at}"
    access_key, secret_key = _derived(services, token)
    return TemporaryKeys(
        role_name=role.name,
        profile_id=association.data["profile"],
        profile_arn=association.data["arn"],
        access_key=access_key,
        secret_key=secret_key,
        token=token,
        issued_at=issued_at,
        expires_at=issued_at + LIFETIME_S,
    )


def signer(services: Services, access_key: str, token: str) -> Signer | None:
    """Return None if the keys have expired, or if their instance, their role or one of their sponsors is gone."""
    expected, secret_key = _derived(services, token)
    found = _TOKEN.fullmatch(token)
    if not found or access_key != expected or not -ROTATION_S < time.time() - int(found[3]) < LIFETIME_S:
        return None
    try:
        return Signer(secret_key, *services.store.read(lambda: _look_up(services, found[1], found[2])))
    except TokenInvalid:
        return None


def _derived(services: Services, token: str) -> tuple[str, str]:
    digest = services.tokens.derive(f"instance keys {token}")
    return TEMPORARY_PREFIX + base64.b32encode(digest[:10]).decode(), base64.b64encode(digest[10:40]).decode()


def _role_of(association: EntityRow) -> EntityRow | None:
    profile = EntityRow.one("id", association.data["profile"])
    role = profile and EntityRow.one("id", profile.data["role"])
    return role if role and role.data["is_assumable"] else None


def _look_up(services: Services, association_id: str, role_id: str) -> tuple[Identity, RoleSession]:
    association = EntityRow.one("id", association_id)
    if association is None or (role := _role_of(association)) is None or role.id != role_id:
        raise TokenInvalid("the instance no longer has the role")
    server, project_id = InstanceRow.one("uuid", association.name), association.project_id
    if server is None or server.deleted_at is not None or server.vm_state == VmState.SOFT_DELETED:
        raise TokenInvalid("the instance was deleted")
    profile = EntityRow.known("id", association.data["profile"])
    user_ids = dict.fromkeys((association.data["user"], role.data["creator"], profile.data["added_by"]))
    sponsors = [_sponsor(services, id, project_id) for id in user_ids]
    shared = _MAX_ROLES.intersection(*(one.effective_roles for one in sponsors))
    attached = (managed_policies.get(project_id, arn) for arn in role.data["attached"])
    name = f"i-{server.id:08x}"
    session = RoleSession(
        server_id=server.uuid,
        arn=f"arn:aws:sts::{account_id(project_id)}:assumed-role/{role.name}/{name}",
        role_arn=entities.arn(role),
        user_id=f"{role.id}:{name}",
        policies=[*role.data["inline"].values(), *map(managed_policies.document_of, attached)],
        sponsors=[
            RequestContext(request_id="", user_id=one.user_id, user_name=one.user_name, project_id=project_id)
            for one in sponsors
        ],
    )
    return replace(sponsors[0], roles=[("", one) for one in shared]), session


def _sponsor(services: Services, user_id: str, project_id: str) -> Identity:
    if (user := UserRow.one("id", user_id)) is None:
        raise TokenInvalid("the user was deleted")
    return look_up(login.fresh(services.store, user, "ec2credential", project_id))
