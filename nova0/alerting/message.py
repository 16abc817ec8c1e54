"""The message that reports the beginning and the end of health issues, as text and as JSON."""

from __future__ import annotations

import re
import textwrap
import time
import uuid
from collections.abc import Collection
from typing import Any

from msgspec import Struct, field
from msgspec.structs import asdict, replace

from nova0.system.clock import utc_minute

MAX_LISTED = 15  # The text lists this many issues that began, and as many that ended.
MAX_TITLE_LENGTH = 120
BRIEF_LENGTH = 200  # In a brief message, each text of an issue has at most this many characters.
_DOCUMENTED = ("id", "check", "host", "what", "remedy", "server", "since", "until", "flapping")


class Item(Struct, frozen=True, kw_only=True):
    """A health issue. Its `id` stays the same while it lasts, and `since` and `until` are Unix times."""

    id: str
    check: str
    host: str
    what: str
    remedy: str
    server: str = ""
    since: float = 0.0
    until: float | None = None
    flapping: bool = False
    title: str = ""
    key: str = ""  # This digest of the issue's explicit key differs from `id` if the issue began without a key.

    @property
    def headline(self) -> str:
        if self.title or self.host != "controller":
            return self.title or f"{self.host}: {self.what}"
        return self.what[:1].upper() + self.what[1:]


class Message(Struct, frozen=True, kw_only=True):
    """A message without issues is a test. In a reminder, `began` has all open issues."""

    began: tuple[Item, ...] = ()
    ended: tuple[Item, ...] = ()
    id: str = field(default_factory=lambda: str(uuid.uuid4()))
    time: float = field(default_factory=lambda: time.time())
    is_reminder: bool = False

    @property
    def status(self) -> str:
        return "firing" if self.began else "resolved" if self.ended else "test"

    @property
    def issue_ids(self) -> set[str]:
        return {one.id for one in self.began + self.ended}

    def followed_by(self, later: Message) -> Message | None:
        """Return one message with the net effect of both, or None if they cancel each other."""
        if self.is_reminder or later.is_reminder:  # A reminder has no news.
            return later if self.is_reminder else self
        undone = {one.id for one in self.began} & {one.id for one in later.ended}
        undone |= {one.id for one in self.ended} & {one.id for one in later.began}
        return Message(began=self.began + later.began, ended=self.ended + later.ended).without(undone)

    def without(self, ids: Collection[str]) -> Message | None:
        """Return the message without these issues, or None if it has no others."""
        began, ended = (tuple(one for one in items if one.id not in ids) for items in (self.began, self.ended))
        return replace(self, began=began, ended=ended) if began or ended else None

    def title(self, sender: str) -> str:
        if not (items := self.began or self.ended):
            return f"Test message from nova0 on {sender}"
        state = "Still open: " if self.is_reminder else "" if self.began else "Resolved: "
        more = f", and {len(items) - 1} more" if items[1:] else ""
        summary = textwrap.shorten(_inert(items[0].headline), MAX_TITLE_LENGTH, placeholder=" ...")
        return f"{state}{summary}{more} (nova0 on {sender})"

    def text(self, listed: int = MAX_LISTED, length: int | None = None) -> str:
        """Describe `listed` issues of each section, with at most `length` characters of each of their texts."""
        parts = (("Open issues" if self.is_reminder else "New issues", self.began), ("Resolved", self.ended))
        sections = [_section(heading, items, listed, length) for heading, items in parts if items]
        return "\n\n".join(sections) or "This is a test. Alerts about health issues will arrive here."

    def texts(self, *, is_brief: bool = False) -> list[str]:
        """Return ever shorter forms of the text, of which a service gets the first that fits."""
        longer = [] if is_brief else [self.text(listed) for listed in range(MAX_LISTED, 0, -1)]
        return list(dict.fromkeys([*longer, self.text(1, BRIEF_LENGTH)]))

    def document(self, sender: str, *, is_brief: bool = False) -> dict[str, Any]:
        """Return the body of a webhook request, which docs/reference/alerts.md describes."""
        listed, length = (1, BRIEF_LENGTH) if is_brief else (None, None)

        def view(item: Item) -> dict[str, Any]:
            texts = {"what": _cut(item.what, length), "remedy": _cut(item.remedy, length)}
            values = asdict(item) | texts | {"since": _iso(item.since), "until": item.until and _iso(item.until)}
            return {name: values[name] for name in _DOCUMENTED}

        return {
            "id": self.id,
            "time": _iso(self.time),
            "sender": sender,
            "status": self.status,
            "title": self.title(sender),
            "text": self.text(listed or MAX_LISTED, length),
            "began": [view(one) for one in self.began[:listed]],
            "ended": [view(one) for one in self.ended[:listed]],
        } | {name: True for name, is_set in (("reminder", self.is_reminder), ("shortened", is_brief)) if is_set}


def _section(heading: str, items: tuple[Item, ...], listed: int, length: int | None) -> str:
    lines = [f"{heading}:"]
    for one in items[:listed]:
        lines.append(f"- {_inert(one.host)}: {_inert(_cut(one.what, length))}")
        if one.until:
            lines.append(f"  It lasted from {utc_minute(one.since)} to {utc_minute(one.until)}.")
        else:
            lines.append(f"  Since {utc_minute(one.since)}. What to do: {_inert(_cut(one.remedy, length))}")
            lines += ["  It keeps coming back, so its end is reported only once it stays away."] * one.flapping
    lines += [f"- and {len(items) - listed} more: see `nova0 doctor`"] * (len(items) > listed)
    return "\n".join(lines)


def _cut(text: str, length: int | None) -> str:
    return text if length is None or len(text) <= length else f"{text[: length - 3]}..."


def _inert(text: str) -> str:
    """Replace what a chat service would turn into a mention, a tag or a disguised link. Tenants choose some names."""
    text = text.replace("<", "\N{SINGLE LEFT-POINTING ANGLE QUOTATION MARK}").replace("](", "] (")
    text = text.replace(">", "\N{SINGLE RIGHT-POINTING ANGLE QUOTATION MARK}").replace(
        "@", "\N{FULLWIDTH COMMERCIAL AT}"
    )
    return re.sub(r"&(?=#|[a-zA-Z]{2,8};)", "& ", text)


def _iso(seconds: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))
