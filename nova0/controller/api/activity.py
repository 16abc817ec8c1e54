"""Describes API requests for the activity log. See db/activity/DESIGN.md."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from nova0.controller.api.resource import Route
from nova0.controller.context import RequestContext
from nova0.controller.db.activity.recording import Recording, recorded
from nova0.controller.db.activity.records import Actor, Work
from nova0.controller.db.activity.subjects import Subject, singular
from nova0.controller.db.activity.table import ADMINISTRATOR, USER
from nova0.controller.db.store import Store

# These patterns match the path of a route, followed by a space and its action.
_NOT_CHANGES = re.compile(
    r"/(preview|check|overviews|net-trace|remote-consoles|auth/tokens|ec2tokens|s3tokens|NOVA0-SSO/rules) \Z"
    r"|^/(schedule|uplink)/|^/buckets/<name>/(content|objects) | os-(get|show)"
)
_PRIVATE = re.compile("^/(identity|key-manager)/|/os-keypairs")  # These concern a user rather than a project.
_VERB_IN_PATH = re.compile(r"(add|remove)_.*|accept|cancel|(de|re)activate|(dis|en)able|import|restore|run|shell|test")
_VERBS = {"POST": "create", "PUT": "update", "PATCH": "update", "DELETE": "delete"}
_FILLERS = ("action", "actions", "lbaas", "qos", "NOVA0-SSO", "OS-FEDERATION", "OS-TRUST")


def actor_of(context: RequestContext) -> Actor:
    return Actor(ADMINISTRATOR if context.is_admin else USER, context.user_name, context.user_id, context.project_id)


def work_of(route: Route, params: Mapping[str, str], context: RequestContext, environ: dict[str, Any]) -> Work:
    """Describe a request. `context` must not have the roles that policy_file grants."""
    path = environ["nova0.path"]
    work = Work(actor=actor_of(context), request=f"{route.method} {path}", request_id=context.request_id)
    work.is_private = route.needs in ("admin", "service") or bool(_PRIVATE.search(path))
    if route.needs == "public" and route.path == "/users/<user_id>/password":  # The old password proves the user.
        work.actor = Actor(USER, user_id=params["user_id"])
    elif route.needs in ("public", "reader") or _NOT_CHANGES.search(f"{route.path} {route.action or ''}"):
        return work
    work.action, work.subject = _named(route, params)
    return work


@contextmanager
def recorded_request(store: Store, work: Work) -> Iterator[Recording]:
    """Record a request. One that succeeds without a transaction has had its effect somewhere else."""
    with recorded(store, work) as recording:
        yield recording
        if not recording.has_transaction and not recording.error:
            recording.is_external = True


def _named(route: Route, params: Mapping[str, str]) -> tuple[str, Subject]:
    """Derive an action such as "router.add_router_interface", and the first resource in the path."""
    if "path" in params:  # Heat has one route for all of its paths.
        name = re.match("[^/]*/stacks/([^/]+)", params["path"])
        return f"stack.{_VERBS[route.method]}", Subject("stack", name=name[1] if name else "")
    words: list[str] = []
    subject = None
    for part in route.path.strip("/").split("/"):
        variable = part[1:-1].partition(":")[0] if part.startswith("<") else ""
        if variable in ("kind", "action"):
            part, variable = params.get(variable, ""), ""
        if variable:
            subject = subject or Subject(words[-1] if words else "", params.get(variable, ""))
        elif part and part not in _FILLERS:
            words.append(part if _VERB_IN_PATH.fullmatch(part) else singular(part.removeprefix("os-")))
    subject = subject or Subject(words[-1] if words else "")
    if route.action:
        words.append(route.action.removeprefix("os-"))
    elif not words or not _VERB_IN_PATH.fullmatch(words[-1]):
        words.append(_VERBS[route.method])
    return ".".join(words), subject
