"""A request's path as a sequence diagram in SVG, with presentation attributes only.

Rows are in the order of time and not to its scale: a step of a millisecond is as legible as one of a minute.
"""

from __future__ import annotations

import textwrap
from dataclasses import dataclass
from html import escape

from nova0.controller.traces.path import Hop, RequestPath
from nova0.system.log_files import plain
from nova0.trace.spans import LANES

WIDTH, FIRST_X, LANE_WIDTH = 1040, 132, 138
HEADS_Y, HEAD_HEIGHT, ROW, RETURN_ROW, NOTE_ROW = 62, 30, 27, 12, 18
BAR, NESTED, MOST_NESTED = 10, 5, 4  # width of an activation bar; how far, and how often, one is set off from another
LETTER = 6.7  # no font is known here: a generous mean at 12 px
PAPER, INK, FAINT, LINE, RED, PALE_RED = "#ffffff", "#1f2933", "#566270", "#c5ccd6", "#b3261e", "#fbdad7"
COLOURS = {  # of a lane: line, fill
    "client": ("#566270", "#eceff3"),
    "api": ("#1f5fbf", "#dbe8fb"),
    "conductor": ("#6741b8", "#e8e0f8"),
    "scheduler": ("#a3307a", "#f8dfef"),
    "mesh": ("#0b7285", "#d5f0f4"),
    "agent": ("#26753a", "#dbf2e0"),
    "hypervisor": ("#a35a00", "#fdebcf"),
}


@dataclass
class _Bar:
    """A hop that has begun: the middle of its bar, its top, and where its arrow came from."""

    hop: Hop
    x: float
    top: float
    origin: float
    bottom: float = 0.0


def svg(path: RequestPath) -> str:
    return _Diagram(path).drawn()


def duration(ms: float) -> str:
    if ms >= 1000:
        return f"{ms / 1000:.2f} s"
    return f"{ms:.0f} ms" if ms >= 100 else f"{ms:.1f} ms"


class _Diagram:
    def __init__(self, path: RequestPath) -> None:
        self._path = path
        self._y: float = HEADS_Y + HEAD_HEIGHT + 6
        self._bars: list[_Bar] = []
        self._open: list[_Bar] = []
        self._arrows: list[str] = []
        self._labels: list[str] = []

    def drawn(self) -> str:
        path = self._path
        for hop in path.hops:
            self._end_before(hop.start)
            self._begin(hop)
        self._end_before(float("inf"))
        bottom = self._y + 20
        notes = [line for text in path.missing for line in textwrap.wrap(f"Missing: {text}", 140)]
        height = bottom + 16 + NOTE_ROW * len(notes)
        last = max(hop.start if hop.end is None else hop.end for hop in path.hops)
        took = duration((last - path.hops[0].start) * 1000) if path.finished else "in progress"
        parts = [
            f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height:g}" '
            f'viewBox="0 0 {WIDTH} {height:g}" role="img" font-family="Helvetica, Arial, sans-serif" font-size="12">',
            f"<title>The path of {_escaped(path.request_id)}</title>",
            f'<rect width="{WIDTH}" height="{height:g}" fill="{PAPER}"/>',
            _text(20, 28, f"{path.hops[0].name}: {took}", INK, 'font-size="16" font-weight="bold"'),
            _text(20, 47, path.request_id, FAINT),
            *(_lifeline(lane, bottom) for lane in LANES),
            *(_activation(bar, bottom) for bar in self._bars),
            *self._arrows,
            *self._labels,
            *(_text(20, bottom + NOTE_ROW * (1 + at), line, RED) for at, line in enumerate(notes)),
            "</svg>\n",
        ]
        return "\n".join(parts)

    def _begin(self, hop: Hop) -> None:
        self._y += ROW
        y, colour = self._y, COLOURS[hop.target][0]
        origin = _x(hop.source) + NESTED * max(0, self._depth(hop.source) - 1)
        x = _x(hop.target) + NESTED * self._depth(hop.target)
        if hop.source == hop.target:
            out = x + 22
            points = f"{origin + BAR / 2:g},{y - 10:g} {out:g},{y - 10:g} {out:g},{y:g}"
            self._arrows.append(f'<polyline points="{points}" fill="none" stroke="{colour}" stroke-width="1.3"/>')
            self._arrows.append(_arrow(out + BAR / 2, x, y, colour))
            self._label(hop, out + 6, y - 1)
        else:
            self._arrows.append(_arrow(origin, x, y, colour))
            self._label(hop, min(origin, x) + 12, y - 7)
        self._labels.append(_text(76, y + 3, duration(self._path.start_ms(hop)), FAINT, 'text-anchor="end"'))
        self._bars.append(_Bar(hop, x, y, origin))
        self._open.append(self._bars[-1])

    def _end_before(self, moment: float) -> None:
        """Of those that end together the inner one first."""
        over = [bar for bar in reversed(self._open) if bar.hop.end is not None and bar.hop.end < moment]
        for bar in sorted(over, key=lambda bar: bar.hop.end or 0.0):
            hop = bar.hop
            answers = hop.source != hop.target and (hop.source, hop.target) != ("api", "conductor")  # nobody waits
            self._y += RETURN_ROW if answers else RETURN_ROW / 2
            bar.bottom = self._y
            self._open = [other for other in self._open if other is not bar]
            if answers:
                self._arrows.append(_arrow(bar.x, bar.origin, self._y, RED if hop.error else FAINT, back=True))

    def _depth(self, lane: str) -> int:
        return min(MOST_NESTED, sum(bar.hop.target == lane for bar in self._open))

    def _label(self, hop: Hop, x: float, y: float) -> None:
        took = self._path.duration_ms(hop)
        where = f" at {hop.host}" if hop.host and hop.target == "mesh" else ""
        words = [
            (textwrap.shorten(hop.name + where, 80, placeholder=" …"), INK),
            ("in progress" if took is None else duration(took), FAINT),
            *([(hop.error[:40], RED)] if hop.error else []),
        ]
        width = sum(len(text) * LETTER + 6 for text, _ in words)
        x = max(0, min(x, WIDTH - width))
        pieces = "".join(
            f'<tspan dx="{6 if at else 0}" fill="{colour}">{_escaped(text)}</tspan>'
            for at, (text, colour) in enumerate(words)
        )
        halo = f'stroke="{PAPER}" stroke-width="4" stroke-linejoin="round" paint-order="stroke"'  # over lifelines
        self._labels.append(f'<text x="{x:g}" y="{y:g}" {halo}>{pieces}</text>')


def _x(lane: str) -> float:
    return FIRST_X + LANE_WIDTH * LANES.index(lane)


def _lifeline(lane: str, bottom: float) -> str:
    x, (line, fill) = _x(lane), COLOURS[lane]
    return (
        f'<path d="M{x:g} {HEADS_Y + HEAD_HEIGHT}V{bottom:g}" stroke="{LINE}" stroke-dasharray="4 4"/>'
        f'<rect x="{x - 50:g}" y="{HEADS_Y}" width="100" height="{HEAD_HEIGHT}" rx="6" fill="{fill}" stroke="{line}"/>'
    ) + _text(x, HEADS_Y + 20, lane, INK, 'text-anchor="middle" font-size="13" font-weight="bold"')


def _activation(bar: _Bar, bottom: float) -> str:
    line, fill = (RED, PALE_RED) if bar.hop.error else COLOURS[bar.hop.target]
    size = f'width="{BAR}" height="{(bar.bottom or bottom) - bar.top:g}"'
    return f'<rect x="{bar.x - BAR / 2:g}" y="{bar.top:g}" {size} rx="2" fill="{fill}" stroke="{line}"/>'


def _arrow(start: float, end: float, y: float, colour: str, *, back: bool = False) -> str:
    """From the edge of the bar at `start` to that of the one at `end`."""
    way = 1 if end > start else -1
    start, tip = start + way * BAR / 2, end - way * BAR / 2
    head = f"M{tip - way * 7:g} {y - 3.5:g}L{tip:g} {y:g}L{tip - way * 7:g} {y + 3.5:g}"
    if back:
        line = f'<path d="M{start:g} {y:g}H{tip:g}" stroke="{colour}" stroke-dasharray="3 3"/>'
        return f'{line}<path d="{head}" fill="none" stroke="{colour}"/>'
    line = f'<path d="M{start:g} {y:g}H{tip - way * 5:g}" stroke="{colour}" stroke-width="1.3"/>'
    return f'{line}<path d="{head}Z" fill="{colour}"/>'


def _text(x: float, y: float, text: str, colour: str, more: str = "") -> str:
    return f'<text x="{x:g}" y="{y:g}" fill="{colour}" {more}>{_escaped(text)}</text>'


def _escaped(text: str) -> str:
    return escape(plain(text))
