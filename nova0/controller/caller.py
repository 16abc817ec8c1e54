"""The first argument of every service function, and the decorator that checks its permissions."""

from __future__ import annotations

import functools
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Concatenate, ParamSpec, TypeVar

from nova0.controller import atomic
from nova0.controller.auth.aws_policy.requester import Requester
from nova0.controller.auth.tokens import Identity
from nova0.controller.context import RequestContext
from nova0.controller.db.store import Store
from nova0.controller.errors import ApiError, BadRequest
from nova0.controller.services import Services

P = ParamSpec("P")
R = TypeVar("R")
REQUIRED_ROLES: set[tuple[str, str]] = set()  # The call name and the role of every service function.


@dataclass(kw_only=True)
class Caller:
    """The user who calls a service, and the resources to serve the call with. It is independent of any protocol."""

    context: RequestContext
    services: Services
    identity: Identity | None = None
    policy_applied: bool = False  # Whether `context` already has the roles that policy_file grants for this call.
    aws: Requester = field(default_factory=Requester)  # Only the routes that apply AWS policies set this.

    @property
    def store(self) -> Store:
        return self.services.store

    @property
    def who(self) -> Identity:
        """Return the authenticated identity, with its scope and role assignments."""
        if self.identity is None:
            raise RuntimeError("this call needs an authenticated identity, but the caller has none")
        return self.identity

    @property
    def project_id(self) -> str:
        """Return the project for new resources. Raise BadRequest if the caller is scoped to a domain or the system."""
        if not self.context.project_id:
            raise BadRequest("project_id: use a token scoped to a project.")
        return self.context.project_id

    def atomic(
        self, function: Callable[[Caller], R], *, write: bool = True, on_write: Callable[[], None] = lambda: None
    ) -> R:
        """Call `function` in one transaction, which all service calls with the caller that it receives share.

        The function may run more than once, and must not catch a service's error after that service has written. Hosts
        are notified after the commit. `on_write` is called after each write of a service, to refresh a cache of rows.
        """
        return atomic.run(
            self.services, lambda services: function(replace(self, services=services)), write=write, on_write=on_write
        )

    def authorized(self, call: str, needs: str) -> Caller:
        """Return the caller with the roles that policy_file grants for `call`. Raise ApiError if it lacks `needs`.

        Only the outermost call of a request gains roles, so a grant never extends to a call that merely uses it.
        """
        caller = self
        if not self.policy_applied and (policy := self.services.policy):
            caller = replace(self, context=policy.widened(self.context, call, needs), policy_applied=True)
        authorize(needs, caller.context, call)
        return caller


def service_call(
    call: str, *, needs: str, resource: str
) -> Callable[[Callable[Concatenate[Caller, P], R]], Callable[Concatenate[Caller, P], R]]:
    """Declare an entry point of a service, which only callers with the role `needs` may use.

    `call` is its name in policy_file, such as "network POST /routers". An error that names no resource kind gets
    `resource`. The function opens its own transactions, so it must be called outside of one, or inside
    `Caller.atomic`.
    """
    REQUIRED_ROLES.add((call, needs))

    def decorate(function: Callable[Concatenate[Caller, P], R]) -> Callable[Concatenate[Caller, P], R]:
        @functools.wraps(function)
        def checked(caller: Caller, /, *args: P.args, **kwargs: P.kwargs) -> R:
            try:
                return function(caller.authorized(call, needs), *args, **kwargs)
            except ApiError as error:
                error.resource = error.resource or resource
                raise

        return checked

    return decorate


def transactional(function: Callable[Concatenate[Caller, P], R]) -> Callable[Concatenate[Caller, P], R]:
    """Run a whole service function in one write transaction. The store may run it more than once."""

    @functools.wraps(function)
    def in_transaction(caller: Caller, /, *args: P.args, **kwargs: P.kwargs) -> R:
        return caller.store.write(lambda: function(caller, *args, **kwargs))

    return in_transaction


def authorize(needs: str, context: RequestContext, policy: str) -> None:
    """Raise ApiError with status 403 unless the context has the role `needs`. The message names `policy`."""
    if needs in ("public", "any") or needs in context.roles or (needs == "service" and context.is_admin):
        return
    raise ApiError(
        403, f"Policy doesn't allow {policy} to be performed: it needs the role {needs}.", kind="PolicyNotAuthorized"
    )
