"""How often and for how long the controller retries work that a host could not do."""

from __future__ import annotations

import math
from dataclasses import dataclass


@dataclass(kw_only=True)
class RetryPolicy:
    """The pause between attempts, and the limits after which the work fails. By default, it is retried forever."""

    pause_s: float = 0.0
    max_pause_s: float = 0.0  # If it is set, each pause is twice the previous one, up to this limit.
    max_attempts: float = math.inf
    timeout_s: float = math.inf

    def is_exhausted(self, *, attempts: int = 0, elapsed_s: float = 0.0) -> bool:
        """Return whether to give up after this number of failed attempts, or after this time."""
        return attempts >= self.max_attempts or elapsed_s >= self.timeout_s

    def next_pause(self, previous_s: float) -> float:
        """Return the seconds to wait next. `previous_s` is 0 before the first pause."""
        return min(previous_s * 2, self.max_pause_s) or self.pause_s


TRANSFER = RetryPolicy(pause_s=2.0, max_attempts=30)  # An interrupted copy or mirror, which resumes where it stopped.
UNKNOWN_RESULT = RetryPolicy(pause_s=2.0)  # Only the unreachable host knows whether a guest runs.
AUTOMATIC_START = RetryPolicy(pause_s=10.0, max_attempts=30)  # An evacuated server's volumes are not ready yet.
DELETION = RetryPolicy(pause_s=3.0)  # A server or volume is deleted for its user, but not yet on its host.
DATABASE_OUTAGE = RetryPolicy(pause_s=0.5, max_attempts=4)  # The host needed the database while it was unavailable.
VOLUME_STEP = RetryPolicy(pause_s=1.0)  # The option [volume] host_timeout sets its timeout.
OPEN_EXPORTS = RetryPolicy(pause_s=0.25, max_attempts=8)  # The volume changes concurrently, or its agent restarts.
CLOSE_EXPORTS = RetryPolicy(pause_s=0.25, max_attempts=2)  # Afterwards, the call stays in the queue.
FAILED_DEFERRED_CALL = RetryPolicy(timeout_s=86_400.0)  # The host is reachable, but cannot do the work yet.
