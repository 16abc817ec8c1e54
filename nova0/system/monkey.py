"""Applies gevent's patches at the start of a process."""

from __future__ import annotations

from importlib import metadata

from gevent import monkey


def patch_all() -> None:
    """Call `gevent.monkey.patch_all`, but let it read the installed entry points only once.

    gevent looks for plug-ins before and after each module that it patches, and each look-up reads the metadata of all
    installed packages. In a large environment, that takes longer than the patching.
    """
    scan = metadata.entry_points
    metadata.entry_points = scan().select
    try:
        monkey.patch_all()
    finally:
        metadata.entry_points = scan
