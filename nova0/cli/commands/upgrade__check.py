"""Alias for `nova0 status`.

Example:
    $ nova0 upgrade-check
"""

from nova0.cli.commands.status import JSON, configure, run

__all__ = ["JSON", "configure", "run"]
