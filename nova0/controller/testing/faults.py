"""Faults on demand: which there are, which request gets one, and those that strike a server's boot."""

from __future__ import annotations

from collections import OrderedDict
from dataclasses import dataclass
from fnmatch import fnmatchcase

from nova0.controller.conductor.base import Failed, Operation, RetryAfter
from nova0.controller.db.base_table import now
from nova0.controller.errors import BadRequest, Conflict
from nova0.objects.errors import NoValidHost

HEADER = "X-Nova0-Fault"
OF_BOOTS = ("no-valid-host", "error", "slow-build")
KINDS = (*OF_BOOTS, "quota", "slow", "unavailable", "lost-request", "lost-answer", "slow-task")
MOST_SECONDS = 600
MOST_ORDERED = 100
MAX_REMEMBERED = 10_000  # The faults of this many requests can still affect their operations.
BY_ORDER = "because a test injected this fault"


@dataclass(kw_only=True)
class Fault:
    """For the next `count` requests that fit `method` and `path` (shell patterns). `seconds`: of the slow ones, and
    the Retry-After of unavailable."""

    kind: str
    count: int = 1
    method: str = "*"
    path: str = "*"
    seconds: float = 1.0

    def fits(self, method: str, path: str) -> bool:
        """A request to which it cannot happen does not."""
        if self.kind in OF_BOOTS and not (method == "POST" and path.startswith("/v2") and path.endswith("/servers")):
            return False
        if self.kind == "quota" and (method != "POST" or path.endswith("/auth/tokens")):
            return False
        if self.kind == "slow-task" and (method in ("GET", "HEAD") or path.endswith("/auth/tokens")):
            return False
        return fnmatchcase(method, self.method) and fnmatchcase(path, self.path)


class Faults:
    """Those that are ordered and not yet used up, the oldest first."""

    def __init__(self) -> None:
        self.ordered: list[Fault] = []
        self._of_operations: OrderedDict[str, Fault] = OrderedDict()  # by request id

    def order(self, fault: Fault) -> None:
        """Raises Conflict."""
        if len(self.ordered) >= MOST_ORDERED:
            raise Conflict(f"fault: {MOST_ORDERED} faults are already queued. Delete them first.")
        self.ordered.append(fault)

    def forget(self) -> None:
        self.ordered.clear()
        self._of_operations.clear()

    def take(self, request_id: str, method: str, path: str, header: str | None) -> Fault | None:
        """The fault of this request: its header's, else the first ordered one that fits. Raises BadRequest."""
        candidates = self.ordered if header is None else [_of_header(header)]
        fault = next((one for one in candidates if one.fits(method, path)), None)
        if fault is None:
            return None
        fault.count -= 1
        self.ordered = [one for one in self.ordered if one.count]
        if fault.kind in (*OF_BOOTS, "slow-task"):
            self._of_operations[request_id] = fault
            if len(self._of_operations) > MAX_REMEMBERED:
                self._of_operations.popitem(last=False)
        return fault

    def instead_of_step(self, operation: Operation) -> RetryAfter | None:
        """Delay the first step of any operation, or let a boot fail or wait at the step where a real one would."""
        fault = self._of_operations.get(operation.row.request_id)
        if fault is None:
            return None
        left = operation.row.created_at + fault.seconds - now()
        if fault.kind == "slow-task" and left > 0:
            return RetryAfter(seconds=left)
        if operation.kind != "boot":
            return None
        if (fault.kind, operation.step) == ("no-valid-host", "schedule"):
            raise NoValidHost(f"No valid host was found. There are not enough hosts available, {BY_ORDER}.")
        if (fault.kind, operation.step) == ("error", "prepare"):
            raise Failed(f"Build of instance {operation.uuid} aborted, {BY_ORDER}.")
        if (fault.kind, operation.step) == ("slow-build", "prepare") and left > 0:
            return RetryAfter(seconds=left)
        return None


def _of_header(text: str) -> Fault:
    """KIND or KIND=SECONDS."""
    kind, has_seconds, given = text.strip().partition("=")
    try:
        seconds = float(given) if has_seconds else Fault.seconds
    except ValueError:
        seconds = -1
    if kind not in KINDS or not 0 <= seconds <= MOST_SECONDS:
        raise BadRequest(f"{HEADER}: expected KIND or KIND=SECONDS (0 to {MOST_SECONDS}); kinds: {', '.join(KINDS)}.")
    return Fault(kind=kind, seconds=seconds)
