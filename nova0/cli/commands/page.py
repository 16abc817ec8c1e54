"""Alias for `nova0 ui`.

Example:
    $ nova0 page
"""

from nova0.cli.commands.ui import JSON, configure, run

__all__ = ["JSON", "configure", "run"]
