"""Alias for `nova0 ps`.

Example:
    $ nova0 list
    NAME   STATUS  HOST  HOST STATE  ADDRESS    AGE
    first  ACTIVE  lab1  up          10.80.0.7  3 min
"""

from nova0.cli.commands.ps import JSON, configure, run

__all__ = ["JSON", "configure", "run"]
