"""Runs several service calls in one transaction, so that an action happens completely or not at all."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

import gevent

from nova0.controller.caller import Caller
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.ec2.account import Account

T = TypeVar("T")
WAIT_S = 45.0  # AWS's clients give up after 60 s.


def run(caller: Caller, region: str, function: Callable[[Account], T], *, write: bool) -> T:
    """Call `function` in a transaction. Hosts are notified, and `Account.after_commit` is called, after the commit."""
    attempts: list[Account] = []

    def attempt(inside: Caller) -> T:
        attempts.append(Account(inside, region))
        return function(attempts[-1])

    result = caller.atomic(attempt, write=write, on_write=lambda: attempts[-1].refresh())
    for call in attempts[-1].after_commit:
        call(caller)
    return result


def wait_for_server(caller: Caller, server_id: str) -> None:
    """Wait up to WAIT_S until no operation is in progress on a server, for actions that AWS completes at once."""
    deadline, pause_s = time.monotonic() + WAIT_S, 0.01
    condition = f"subject = ? AND state IN {UNFINISHED} LIMIT 1"
    while time.monotonic() < deadline and caller.store.read(lambda: OperationRow.where(condition, server_id)):
        gevent.sleep(pause_s := min(2 * pause_s, 0.5))
