"""Users and their passwords. Users can read their own record and change their own password."""

from __future__ import annotations

import uuid
from typing import Any

from msgspec import UNSET, UnsetType

from nova0.controller import errors, hooks
from nova0.controller.auth import stack_accounts
from nova0.controller.auth.tokens import void_all
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.identity_tables import ProjectRow, UserRow
from nova0.controller.identity import access, attributes, external, login, passwords, removal
from nova0.controller.identity.attributes import AttributesWithOptions, or_default
from nova0.controller.identity.rows import commit, get_row, save_unique
from nova0.controller.identity.service import domains, projects, tokens


class UserAttributes(AttributesWithOptions, kw_only=True):
    name: str | UnsetType = UNSET
    domain_id: str | UnsetType | None = UNSET
    description: str | UnsetType | None = UNSET
    email: str | UnsetType | None = UNSET
    enabled: bool | UnsetType = UNSET
    default_project_id: str | UnsetType | None = UNSET
    password: str | None = None
    password_expires_at: str | None = None  # This is read-only, so only the current value is accepted.


@service_call("identity GET /users", needs="reader", resource="user")
def visible(caller: Caller, name: str | None = None) -> Any:
    """Select the users that the caller may list. A project manager can only look up a `name` in its domain."""
    if (
        name
        and not caller.context.is_admin
        and access.manages_project(caller)
        and (domain := caller.who.project_domain)
    ):
        users = UserRow.select().where(UserRow.domain_id == domain[0])
    else:
        users = access.listable(caller, "list_users", UserRow)
    return users.where(UserRow.name == name) if name else users


@service_call("identity GET /users/{id}", needs="any", resource="user")
def get(caller: Caller, user_id: str) -> UserRow:
    return caller.store.read(lambda: _get_visible(caller, user_id))


@service_call("identity POST /users", needs="manager", resource="user")
def create(caller: Caller, wanted: UserAttributes) -> UserRow:
    domain_id = wanted.domain_id or access.own_domain(caller)
    access.require(caller, "create_user", domain_id, "manager")
    hashed = _check_and_hash(caller, wanted)

    def closure() -> UserRow:
        external.check_writable(domain_id)
        access.check_domain_limit(caller, UserRow, domains.find(domain_id).id, "users")
        if domain_id == stack_accounts.DOMAIN_ID:
            stack_accounts.check_limit(wanted.default_project_id or None)
        return _save(caller, UserRow(id=uuid.uuid4().hex, domain_id=domain_id), wanted, hashed, new=True)

    return commit(caller, closure)


@service_call("identity PATCH /users/{id}", needs="manager", resource="user")
def update(caller: Caller, user_id: str, wanted: UserAttributes) -> UserRow:
    caller.store.read(lambda: _get_for_change(caller, "update_user", user_id, sets_password=bool(wanted.password)))
    hashed = _check_and_hash(caller, wanted)

    def closure() -> UserRow:
        row = _get_for_change(caller, "update_user", user_id, sets_password=bool(wanted.password))
        if or_default(wanted.domain_id, row.domain_id) != row.domain_id:
            raise errors.BadRequest("domain_id of a user can't be changed.")
        if wanted.password == "":
            raise errors.BadRequest("password cannot be empty. Disable the user instead.")
        if hashed or (or_default(wanted.name, row.name), or_default(wanted.email, row.email)) != (row.name, row.email):
            external.check_local(row, "the name, email address and password")
        if hashed or wanted.enabled is False:
            void_all(row)
        if hashed or wanted.enabled:
            row.failed_log_ins = 0
        return _save(caller, row, wanted, hashed, new=False)

    return commit(caller, closure)


@service_call("identity DELETE /users/{id}", needs="manager", resource="user")
def delete(caller: Caller, user_id: str) -> None:
    def closure() -> None:
        row = _get_for_change(caller, "delete_user", user_id)
        if not row.is_suspended:
            external.check_writable(row.domain_id)
        removal.user(row.id)

    hooks.load(caller.store)
    commit(caller, closure)


@service_call("identity POST /users/{id}/password", needs="public", resource="user")
def change_password(caller: Caller, user_id: str, *, old: str, new: str, judge: login.Judge) -> None:
    """Change a password and invalidate the user's tokens. The old password authenticates the call."""
    try:
        proved = tokens.login(caller, judge).user_with({"id": user_id, "password": old})
    except login.LoginRefused:
        raise access.unauthorized(caller.services.public_url) from None
    external.check_local(proved, "the password")
    if stack_accounts.is_stack_account(proved.id, proved.domain_id):
        access.refuse("change_password", " Heat manages the accounts of its stacks.")
    passwords.may_choose(proved, new)
    hashed = passwords.hash_new(new)

    def closure() -> None:
        user = find(user_id)
        if user.password_hash != proved.password_hash:
            raise access.unauthorized(caller.services.public_url)
        passwords.give(user, hashed, by_itself=True)
        if not login.rules_of(user):  # Otherwise, knowing the password would allow unlimited passcode guesses.
            user.failed_log_ins = 0
        void_all(user)
        user.save()

    commit(caller, closure)


@service_call("identity GET /users/{id}/projects", needs="any", resource="user")
def list_projects(caller: Caller, user_id: str) -> list[ProjectRow]:
    is_own = user_id == caller.context.user_id

    def closure() -> list[ProjectRow]:
        if not is_own:
            access.get_authorized(caller, "list_projects_for_user", UserRow, user_id)
        return [row for row in projects.with_a_role(user_id) if is_own or access.has_role(caller, row.domain_id)]

    return caller.store.read(closure)


def find(user_id: str) -> UserRow:
    return get_row(UserRow, user_id, "user")


def _get_visible(caller: Caller, user_id: str) -> UserRow:
    """Return a user that the caller may read. A project manager sees the users to whom it can grant roles."""
    row = UserRow.one("id", user_id)
    if row and (user_id == caller.context.user_id or access.manages_project(caller, row.domain_id)):
        return row
    return access.get_authorized(caller, "get_user", UserRow, user_id)


def _get_for_change(caller: Caller, action: str, user_id: str, *, sets_password: bool = False) -> UserRow:
    row = access.get_authorized(caller, action, UserRow, user_id, "manager")
    access.check_actor_change(caller, action, user_id, by_trusts=sets_password)
    if sets_password and user_id == caller.context.user_id and not caller.context.is_admin:
        access.refuse(action, " To change your own password, use POST /users/{user_id}/password with the old password.")
    return row


def _check_and_hash(caller: Caller, wanted: UserAttributes) -> str | None:
    """Reject forbidden attributes, then return the hash of the new password if there is one."""
    if wanted.options and not access.has_role(caller, access.STACK_DOMAIN_ID, "manager"):
        raise errors.Forbidden(
            "user.options: only an administrator can set user options, because they override security settings."
        )
    if "original_password" in wanted.extra:  # It would be stored and shown as a custom attribute.
        raise errors.BadRequest("user.original_password is valid only in POST /users/{user_id}/password.")
    return passwords.hash_new(wanted.password) if wanted.password else None


def _save(caller: Caller, row: UserRow, wanted: UserAttributes, hashed: str | None, new: bool) -> UserRow:
    access.check_expiry_change(caller, "user", row, wanted.extra)
    if wanted.password_expires_at not in (None, attributes.format_expiry(row.password_expires_at)):
        raise errors.BadRequest(
            "user.password_expires_at is read-only: it is derived from the option password_expires_days."
        )
    rules = [rule for rule in (wanted.options or {}).get("multi_factor_auth_rules") or [] if rule]
    if rules and not any(set(rule) <= set(login.METHODS) for rule in rules):
        known = ", ".join(login.METHODS)
        raise errors.BadRequest(
            f"user.options.multi_factor_auth_rules: no rule can be satisfied; the supported methods are {known}."
        )
    attributes.assign(row, wanted, "description", "email", "default_project_id", "name", "enabled")
    attributes.apply(row, "user", wanted)
    if hashed:
        passwords.give(row, hashed, by_itself=False)
    return save_unique(row, "user", row.name, new=new)
