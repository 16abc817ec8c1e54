"""Says which faults can explain a failed operation, or a repair by an audit."""

import re

from tests.simulation.drivers import INJECTED

CRASHES = {"kill", "crash", "crash_points"}
OUTAGES = {"power_cut", "freeze", "isolation", "partition", "slow_link", "bad_network", "outages", "fenced_host"}
DRIVERS = {"broken_driver", "failing_drivers", "unreadable_volume"}
RECOVERIES = {"restore", "promote", "evacuate", "replace_host", "rotate_keys"}
ALL = {*CRASHES, *OUTAGES, *DRIVERS, *RECOVERIES, "full_disk", "wrong_clock", "interruptions", "guest_failures"}
LEAVE_GUESTS_ALONE = {"failing_drivers", "failing_destination", "wrong_clock"}

# Users cause these failures themselves: they ask for too much, or at the wrong moment.
CONFLICTS = (
    "superseded by",
    "was cancelled|was aborted|was enabled again",
    "No valid host was found",
    r"Cannot '\S+' instance |status must be .* but current status is",
    r"Instance \S+ could not be found|get console: instance|deleted (in the meantime|during the migration)",
    "another request stopped it|was changed by another request|Nothing was changed$",
    "must not be migrating|at (check|switch): The backup of volume .* was deleted",
    "is suspended, and cannot be notified|is no longer reserved for the server",
    "a volume is being created from .* Retry|the copy was deleted before it was complete",
    "was deleted while the volume was being created",
    "`nova0 restore PATH` was interrupted",  # A plan's test gives way to a request, and removes its files.
)
# These failures only follow from that of another operation, which must have its own explanation.
CONSEQUENCES = (
    "^drain: .* is not empty",
    "^boot-test: .*(could not be restored|does not start)",
    "was deleted here at generation|: the (volume|backup) was deleted|: volume \\S+ was deleted",
    "^migrate-server: .* is incomplete",
    "The server could not mirror the volume",
    "^volume.recover: .*virtual size of 0",  # The fake driver's disk is empty until its creation has written to it.
    "see `openstack volume message list`|a volume snapshot failed or was deleted",
)
FAILURES = {
    f"{INJECTED}|The volume's back end failed": DRIVERS,
    "is paused for a volume swap|has not finished an earlier swap": DRIVERS | CRASHES,  # Its rollback is repeated.
    "is not prepared here|no longer has the data of this snapshot": {"failed_deletion"},  # Its host completes it.
    "instance_build_timeout": {"lost_starts", "failing_drivers"},  # A skipped day can begin during their boots.
    "no answer to conductor|stream migration .*: connection lost": CRASHES,
    "no agent serves 'conductor'|no such agent is known|is unreachable|restarted during the migration": CRASHES,
    "is down: see `nova0 agents`|no such ticket for": CRASHES,
    "is down: no heartbeats|could not cache every image|has capacity for the copy": CRASHES,  # A restart takes time.
    "is no(t| longer) running|the guest resumed before|guest stopped on|did not stay up": {"guest_failures"},
    "there is no space for its disk|blocked by a disk error": {"guest_failures"},
    "": OUTAGES | RECOVERIES | {"full_disk"},
}
REPAIRS = {
    "allocation audit": set(),
    "is marked as deleted but is still assigned": set(),
    "has a newer state on": RECOVERIES,
    "guests that are not in the database": RECOVERIES | OUTAGES,  # A report may be late.
    "but that host has no such guest": RECOVERIES,
    "the database no longer places|removed \\d+ guests of servers|removing the abandoned copy": ALL,
    "runs on \\S+ though it should be stopped": ALL,
    r"server \S+ stopped on (?!.*(superseded by|status must be))|was paused unexpectedly": ALL,
}


def explains_failure(causes, text):
    patterns = [*CONFLICTS, *CONSEQUENCES, *(pattern for pattern, faults in FAILURES.items() if faults & causes)]
    return any(re.search(pattern, text) for pattern in patterns)


def explains_log(causes, text):
    """Return False for the log line of a repair that none of the causes makes necessary."""
    return all(faults & causes for pattern, faults in REPAIRS.items() if re.search(pattern, text))
