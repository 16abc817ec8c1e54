"""The message that reports the beginning and the end of health issues, as text and as JSON."""

from __future__ import annotations

import re
import textwrap
import time
import uuid
from typing import Any

from msgspec import Struct, field
from msgspec.structs import asdict

from nova0.system.clock import utc_minute

MAX_LISTED = 15  # The text lists this many issues that began, and as many that ended.
MAX_TITLE_LENGTH = 120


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


class Message(Struct, frozen=True, kw_only=True):
    """A message without issues is a test."""

    began: tuple[Item, ...] = ()
    ended: tuple[Item, ...] = ()
    id: str = field(default_factory=lambda: str(uuid.uuid4()))
    time: float = field(default_factory=lambda: time.time())

    @property
    def status(self) -> str:
        return "firing" if self.began else "resolved" if self.ended else "test"

    def followed_by(self, later: Message) -> Message | None:
        """Return one message with the net effect of both, or None if they cancel each other."""
        undone = {one.id for one in self.began} & {one.id for one in later.ended}
        undone |= {one.id for one in self.ended} & {one.id for one in later.began}
        began = tuple(one for one in self.began + later.began if one.id not in undone)
        ended = tuple(one for one in self.ended + later.ended if one.id not in undone)
        return Message(began=began, ended=ended) if began or ended else None

    def title(self, sender: str) -> str:
        if not (items := self.began or self.ended):
            return f"nova0 on {sender}: test message"
        more = f" (and {len(items) - 1} more)" if items[1:] else ""
        summary = textwrap.shorten(_inert(f"{items[0].host}: {items[0].what}"), MAX_TITLE_LENGTH, placeholder=" ...")
        return f"nova0 on {sender}: {'' if self.began else 'resolved: '}{summary}{more}"

    def text(self) -> str:
        sections = [_section("New issues", self.began), _section("Resolved", self.ended)]
        return "\n\n".join(filter(None, sections)) or "This is a test. Alerts about health issues will arrive here."

    def document(self, sender: str) -> dict[str, Any]:
        """Return the body of a webhook request, which docs/reference/alerts.md describes."""

        def view(item: Item) -> dict[str, Any]:
            return asdict(item) | {"since": _iso(item.since), "until": item.until and _iso(item.until)}

        return {
            "id": self.id,
            "time": _iso(self.time),
            "sender": sender,
            "status": self.status,
            "title": self.title(sender),
            "text": self.text(),
            "began": [view(one) for one in self.began],
            "ended": [view(one) for one in self.ended],
        }


def _section(heading: str, items: tuple[Item, ...]) -> str:
    lines = [f"{heading}:"] if items else []
    for one in items[:MAX_LISTED]:
        lines.append(f"- {_inert(one.host)}: {_inert(one.what)}")
        if one.until:
            lines.append(f"  It lasted from {utc_minute(one.since)} to {utc_minute(one.until)}.")
        else:
            lines.append(f"  Since {utc_minute(one.since)}. What to do: {_inert(one.remedy)}")
            lines += ["  It keeps coming back, so its end is reported only once it stays away."] * one.flapping
    lines += [f"- and {len(items) - MAX_LISTED} more: see `nova0 doctor`"] * (len(items) > MAX_LISTED)
    return "\n".join(lines)


def _inert(text: str) -> str:
    """Replace what a chat service would turn into a mention, a tag or a disguised link. Tenants choose some names."""
    text = text.replace("<", "\N{SINGLE LEFT-POINTING ANGLE QUOTATION MARK}").replace("](", "] (")
    text = text.replace(">", "\N{SINGLE RIGHT-POINTING ANGLE QUOTATION MARK}").replace(
        "@", "\N{FULLWIDTH COMMERCIAL AT}"
    )
    return re.sub(r"&(?=#|[a-zA-Z]{2,8};)", "& ", text)


def _iso(seconds: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))
