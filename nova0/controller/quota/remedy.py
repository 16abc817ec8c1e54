"""Writes the sentence that ends a refusal by a quota, with the command that raises the limit."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable

from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.quota.enforcement import MAX_LIMIT, UNLIMITED, Excess

_PLAIN_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,31}")
# The second column is true for a parent's project in a cell, whose domain is named by `parent_copies.ensure_domain`.
_PROJECT = """
    SELECT p.name, d.name = 'parent-' || substr(d.id, 1, 8),
        EXISTS (SELECT 1 FROM project AS other WHERE other.id != p.id AND p.name IN (other.name, other.id))
    FROM project AS p JOIN domain AS d ON d.id = p.domain_id WHERE p.id = ?
"""


def for_project(project_id: str, over: Iterable[Excess], user_id: str = "") -> str:
    """Return the sentence, with the project's name if that is unique and plain. Call this inside a transaction."""
    for name, is_in_cell, is_ambiguous in DATABASE.rows(_PROJECT, (project_id,)):
        if is_in_cell:
            return f"To raise the limit, an administrator of the cell runs `{_command(project_id, over, user_id)}`."
        if _PLAIN_NAME.fullmatch(name) and not is_ambiguous:
            return by_id(name, over, user_id)
    return by_id(project_id, over, user_id)


def by_id(project_id: str, over: Iterable[Excess], user_id: str = "") -> str:
    """Return the sentence without reading the database. It suits readers who may not know the project's name."""
    return f"To raise the limit, an administrator runs `{_command(project_id, over, user_id)}`."


def _command(project: str, over: Iterable[Excess], user_id: str) -> str:
    limits = (f"{one.resource}={_suggested_limit(one)}" for one in over)
    return shlex.join(["nova0", "quota", project, *limits, *(("--user", user_id) if user_id else ())])


def _suggested_limit(over: Excess) -> int:
    """Return at least twice the limit, so that the next request is not refused again."""
    limit = max(over.used + over.requested, 2 * over.limit)
    return limit if limit <= MAX_LIMIT else UNLIMITED
