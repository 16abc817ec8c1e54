"""How many images a project may have, how large together, and what each may carry of properties.

The rows are counted, so that no separate count could drift; bytes of uploads under way count as they come. Names and
words are Glance's. Functions without a note run inside a transaction of the store.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import contextmanager
from typing import Any

from peewee import fn

from nova0.controller.context import RequestContext
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.errors import ApiError
from nova0.controller.quota import declared, remedy
from nova0.controller.quota.enforcement import UNLIMITED, Excess, exceeded
from nova0.controller.specs import registry

MIB = 1 << 20
COUNT, SIZE = "image_count_total", "image_size_total"
NUMBER, BYTES = "image_property_quota", "image_property_bytes"
RESOURCES = (COUNT, SIZE, NUMBER, BYTES)
LOOK_BYTES = 4 * MIB  # of unknown length, between two looks at what is left
REMEDY = "Delete images, or ask an administrator to raise the quota (`nova0 image quota PROJECT`)."


class OverLimit(ApiError):
    """An image quota is exceeded. As in Glance, the status is 413."""

    def __init__(self, message: str) -> None:
        super().__init__(413, message, kind="OverQuota", resource="image")


def limits_of(project_id: str) -> dict[str, int]:
    """Limits that hold for a project; -1 is no limit. Sizes in MiB, as they are configured."""
    return declared.limits_of(registry.named("image"), project_id)


def used_by(project_id: str) -> dict[str, int]:
    """Images, and MiB of them (a begun one counts)."""
    count, size = _used(project_id)
    return {COUNT: count, SIZE: -(-size // MIB)}


def report(context: RequestContext, project_id: str) -> declared.Report:
    """Return the limits and the usage for `nova0 quota`."""
    return declared.Report(limits_of(project_id), used_by(project_id))


def size_remedy(project_id: str, more_bytes: int) -> str:
    """Return the sentence with the command that makes so many more bytes fit."""
    over = Excess(SIZE, -(-more_bytes // MIB), used_by(project_id)[SIZE], limits_of(project_id)[SIZE])
    return remedy.for_project(project_id, [over])


def staged_by(project_id: str) -> int:
    """MiB of those that wait for their import, or are in it."""
    return -(-_used(project_id, ImageRow.status.in_(("uploading", "importing")))[1] // MIB)


def one_more(project_id: str) -> None:
    """Raises OverLimit."""
    for over in exceeded(limits_of(project_id), {COUNT: 1}, lambda: used_by(project_id)):
        raise _over(project_id, COUNT, over.limit, over.used, 1)


def properties(project_id: str, before: dict[str, Any], after: dict[str, Any]) -> None:
    """Raises OverLimit. What was over a limit before may stay and shrink."""
    limits = limits_of(project_id)
    for name, measure, what in (
        (NUMBER, len, "the number of image properties"),
        (BYTES, _length, "the bytes of image properties"),
    ):
        number, limit = measure(after), limits[name]
        if (over := exceeded(limits, {name: number})) and number > measure(before):
            raise OverLimit(
                f"The limit has been exceeded on {what} ({name}). Attempted: {number}, Maximum: {limit}. "
                + remedy.for_project(project_id, over)
            )


def bytes_more(project_id: str, size: int) -> None:
    """Whether an image of `size` bytes still fits beside what is stored. Raises OverLimit."""
    limit = limits_of(project_id)[SIZE]
    for over in exceeded({SIZE: limit * MIB}, {SIZE: size}, lambda: {SIZE: _used(project_id)[1]}):
        raise _over(project_id, SIZE, limit, -(-over.used // MIB), -(-size // MIB))


def room(project_id: str) -> int | None:
    """Bytes that a project may still store; None: no limit. Below 0 where its limit was lowered."""
    limit = limits_of(project_id)[SIZE]
    return None if limit == UNLIMITED else limit * MIB - _used(project_id)[1]


class Uploads:
    """Bytes that come in now, by project: they count before they are stored. The transaction that
    makes an image active counts again, and has the last word."""

    def __init__(self) -> None:
        self._under_way: Counter[str] = Counter()

    def add(self, project_id: str, size: int) -> int:
        """So many more (or fewer) are under way. How many are now."""
        total = self._under_way.pop(project_id, 0) + size
        if total:
            self._under_way[project_id] = total
        return total

    @contextmanager
    def held(self, project_id: str, size: int) -> Iterator[None]:
        """Bytes that have come count on while they go to an image store."""
        self.add(project_id, size)
        try:
            yield
        finally:
            self.add(project_id, -size)

    def watched(
        self,
        project_id: str,
        pieces: Iterable[bytes],
        room: Callable[[], int | None],
        length: int | None,
        remedy_for: Callable[[int], str] = lambda size: "",
    ) -> Generator[bytes, None, None]:
        """The pieces as they come. Raises OverLimit before the first where the known `length` does not fit beside what
        others of the project have said, later where no length was said. `room` asks the store, and so does
        `remedy_for`, which calls `size_remedy`."""

        def check(left: int | None, under_way: int, more: int) -> None:
            if left is not None and under_way + more > left:
                raise OverLimit(
                    f"Project {project_id} is over a limit for [Resource {SIZE}: {max(0, left) >> 20} MiB are left, "
                    f"{under_way >> 20} MiB are being uploaded]. {REMEDY} {remedy_for(under_way + more)}"
                )

        counted = came = looked_at = 0
        try:
            left, counted = room(), length or 0
            check(left, self.add(project_id, counted) - counted, length or 1)
            for piece in pieces:
                came += len(piece)
                if came > counted:
                    self.add(project_id, came - counted)
                    counted = came
                    if came - looked_at >= LOOK_BYTES:
                        looked_at = came
                        check(room(), self.add(project_id, 0), 0)
                yield piece
        finally:
            self.add(project_id, -counted)


def _used(project_id: str, *conditions: Any) -> tuple[int, int]:
    """An image's bytes count once for each image store that has them."""
    copies = fn.LENGTH(ImageRow.stores) - fn.LENGTH(fn.REPLACE(ImageRow.stores, ",", "")) + 1
    query: Any = ImageRow.select(fn.COUNT(ImageRow.id), fn.COALESCE(fn.SUM(ImageRow.size * copies), 0)).where(
        ImageRow.owner == project_id, ImageRow.deleted_at.is_null(), *conditions
    )
    count, size = query.tuples().get()
    return int(count), int(size)


def _length(properties: dict[str, Any]) -> int:
    return sum(len(str(text or "").encode()) for pair in properties.items() for text in pair)


def _over(project_id: str, name: str, limit: int, used: int, more: int) -> OverLimit:
    return OverLimit(
        f"Project {project_id} is over a limit for [Resource {name} is over limit of {limit} due to current usage "
        f"{used} and delta {more}]. {REMEDY} {remedy.for_project(project_id, [Excess(name, more, used, limit)])}"
    )
