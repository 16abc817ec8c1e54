"""Paths name the sites below a cloud, such as `east/shop`. The path `local` names the cloud itself."""

from __future__ import annotations

LOCAL = "local"
FLAVOR_PREFIX = "parent."  # The ID and the name of a copied flavor have it, because the cell has flavors of its own.


def parse(text: str) -> str:
    """Return the path in a scheduler hint, which may use Nova's separator `!`."""
    return text.replace("!", "/")


def join(cell: str, path: str) -> str:
    """Return the path of a site, given its path within a cell."""
    return cell if path == LOCAL else f"{cell}/{path}"


def first(path: str) -> str:
    """Return the cell through which a site is reached."""
    return path.partition("/")[0]


def rest(path: str) -> str:
    """Return the path of a site within its first cell."""
    return path.partition("/")[2] or LOCAL


def contains(outer: str, inner: str) -> bool:
    """Return whether the site `inner` is `outer` or is below it."""
    return inner == outer or inner.startswith(f"{outer}/")


def describe(path: str) -> str:
    """Return the name of a site for a message."""
    return "this cloud" if path == LOCAL else f"cell {path}"
