"""Guests of this host that the store does not place here any more, and how many of them may be removed for that
alone.

A few may: a server that was moved or deleted while this host was away. Many at once are more likely the
fault of a mistaken or a false controller: they are kept until each is deleted by a call of its own, the
store places them here again, or a person at this machine lets them go. On disk before it counts.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Iterable

import msgspec
from gevent.lock import RLock
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.host.guests.records import Records
from nova0.objects.host import UnassignedGuest
from nova0.system import clock
from nova0.system.clock import Moment

LOG = logging.getLogger(__name__)
FILE = "disowned"  # in the records' directory
WINDOW_S = 600.0
REASONS = ("deleted", "moved")

declare(
    [
        cfg.IntOpt(
            "max_unassigned_removals",
            default=3,
            min=0,
            help="Maximum orphaned guests (no longer assigned to this host in the database) to remove within ten "
            "minutes. If there are more, all are kept for review: see `nova0 guests`. Individual server deletions do "
            "not count.",
        )
    ]
)


class Seen(msgspec.Struct, kw_only=True, frozen=True):
    """An unassigned guest. Neither kept nor let go: it was kept, and then placed here again."""

    reason: str
    generation: int  # the store's
    at: float  # seconds since the epoch, when the store said so; for show
    since: Moment | None = None  # the same, as it counts: a clock that is set ahead ends no window
    kept: bool = False
    let_go: bool = False


_decoder = msgspec.json.Decoder(dict[str, Seen])


class UnassignedGuests:
    """Raises DriverError where the disk refuses."""

    def __init__(self, records: Records, now: Callable[[], Moment] = clock.moment) -> None:
        self._records, self._now = records, now
        self._lock = RLock()  # writing waits for the disk
        self._seen: dict[str, Seen] = {}
        self._refused: set[str] = set()  # those already in the log

    def open(self) -> None:
        """Read what an earlier run left. What cannot be read is as if every guest were placed here."""
        path = self._records.directory / FILE
        try:
            self._seen = _decoder.decode(path.read_bytes())
        except FileNotFoundError:
            return
        except (OSError, msgspec.DecodeError) as error:
            LOG.error(
                "%s: %s cannot be read (%s): orphaned guests will be detected again", self._records.host, path, error
            )

    def judge(self, unassigned: Iterable[UnassignedGuest], generations: dict[str, int]) -> list[str]:
        """Which unassigned guests may be removed now. `generations`: of the guests that were reported, by uuid."""
        with self._lock:
            now = self._now()
            reported = [one for one in unassigned if one.uuid in generations]  # no others were asked about
            fits = {one.uuid: one for one in reported if self._fits(one, generations[one.uuid])}
            seen = self._still_counting(fits, now)
            judged = {uuid for uuid, one in seen.items() if one.kept or one.let_go}
            new = {uuid: one for uuid, one in fits.items() if uuid not in judged}
            over = (
                any(one.kept for one in seen.values()) or len(seen.keys() | new.keys()) > CONF.max_unassigned_removals
            )
            for uuid, one in new.items():
                seen[uuid] = Seen(
                    reason=one.reason, generation=one.generation, at=now.wall, since=now, kept=over, let_go=not over
                )
            self._keep(seen)
            if over and new:
                self._tell(new.values())
            return [uuid for uuid in fits if seen[uuid].let_go]

    def kept(self) -> dict[str, Seen]:
        """What stays for now, by uuid."""
        return {uuid: one for uuid, one in self._seen.items() if one.kept}

    def gone(self, uuid: str) -> None:
        """A guest is no longer here: deleted by a call of its own, or let go by a person, it does not count."""
        with self._lock:
            if uuid in self._seen and self._seen[uuid].kept:
                self._keep({other: one for other, one in self._seen.items() if other != uuid})

    def looked_at(self) -> None:
        """A person saw what is kept: counting starts over. What is kept stays so."""
        with self._lock:
            self._keep(self.kept())

    def _still_counting(self, fits: dict[str, UnassignedGuest], now: Moment) -> dict[str, Seen]:
        """What was kept stays so for as long as it is unassigned; all counts for ten minutes, whatever the store
        says since and whoever sets the clock. One that was ahead is no reason to count longer."""
        counting = {}
        for uuid, one in self._seen.items():
            kept = one.kept and uuid in fits
            began = one.since or Moment("", 0.0, one.at)  # written by an earlier version
            if began.wall > now.wall and began.boot != now.boot:
                began = now
            if kept or clock.between(began, now) < WINDOW_S:
                counting[uuid] = msgspec.structs.replace(one, kept=kept, at=min(one.at, now.wall), since=began)
        return counting

    def _fits(self, one: UnassignedGuest, generation: int) -> bool:
        if one.reason in REASONS and one.generation >= generation:
            return True
        if one.uuid not in self._refused:
            self._refused.add(one.uuid)
            LOG.warning(
                "%s: keeping instance %s: the database does not assign it to this host (%s, generation %d), but that "
                "conflicts with the local record (generation %d)",
                *(self._records.host, one.uuid, one.reason if one.reason in REASONS else "unknown reason"),
                *(one.generation, generation),
            )
        return False

    def _tell(self, new: Iterable[UnassignedGuest]) -> None:
        reasons = Counter(one.reason for one in new)
        LOG.error(
            "%s: the database no longer places %d guests here (%s). They exceed max_unassigned_removals=%d or "
            "include guests that are not safe to remove, so they are kept until each is deleted explicitly or you "
            "run: nova0 guests release",
            *(self._records.host, reasons.total(), ", ".join(f"{n} {reason}" for reason, n in sorted(reasons.items()))),
            CONF.max_unassigned_removals,
        )

    def _keep(self, seen: dict[str, Seen]) -> None:
        if seen != self._seen:
            self._records.keep_file(FILE, msgspec.json.encode(seen))
            self._seen = seen
