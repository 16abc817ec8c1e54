"""The one way a command fails: a line that says what is wrong and what to do about it."""

from __future__ import annotations

from nova0.system.failure import Failure as Failure


class NoCloud(Failure):
    """No cloud's API can be asked: none is set up for this user, or it does not answer."""


class NoClient(NoCloud):
    """None is set up for this user."""


class NoNode(Failure):
    """No process of nova0 runs on this machine."""
