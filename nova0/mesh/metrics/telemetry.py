"""How a node tells what it counts: families for Prometheus, totals for `nova0 top`.

Sums, names and labels are made here, when somebody asks.
"""

from __future__ import annotations

import time
from collections import Counter
from dataclasses import dataclass

import nova0
from nova0.mesh.calls.dispatcher import Dispatcher
from nova0.mesh.calls.server import CallServer
from nova0.mesh.casts.pubsub import PubSub
from nova0.mesh.members import Status
from nova0.mesh.membership.roster import Roster
from nova0.mesh.membership.this_node import ThisNode
from nova0.mesh.mesh_api import Totals
from nova0.mesh.streams.sockets import StreamSockets
from nova0.mesh.transport.counts import Counts
from nova0.metrics import BOUNDS_S, Family, Sample, Tally, counter, gauge, histogram, process_families

PRE = "nova0_mesh_"


@dataclass(eq=False)
class Telemetry:
    """The parts of a node that count or hold something."""

    this: ThisNode
    dispatcher: Dispatcher
    roster: Roster
    call_server: CallServer
    pubsub: PubSub
    streams: StreamSockets

    def totals(self) -> Totals:
        counts = self.this.counts
        answered = [o.tally for (topic, _), o in self.dispatcher.methods() if topic != "mesh" and o.row.kind == "call"]
        cast_to = [o.tally for (topic, _), o in self.dispatcher.methods() if topic != "mesh" and o.row.kind == "cast"]
        asked = [tally for (topic, _), tally in counts.asked.items() if topic != "mesh"]
        now = time.monotonic()
        return Totals(
            node=self.this.node,
            at_s=now,
            up_s=now - counts.started_at,
            load=max(0, self.call_server.running - 1),  # this question is one
            answered=sum(t.count for t in answered),
            asked=sum(t.count for t in asked),
            failed=sum(sum(t.failures.values()) for t in answered) + sum(counts.refused_calls.values()),
            buckets=_sum(answered),
            asked_buckets=_sum(asked),
            casts_sent=sum(self.pubsub.publisher.sent().values()),
            casts_heard=sum(t.count for t in cast_to),
            bytes_in=counts.calls.bytes_in + counts.casts.bytes_in + counts.streams.bytes_in,
            bytes_out=counts.calls.bytes_out + counts.casts.bytes_out + counts.streams.bytes_out,
            gaps=counts.gaps,
            reconnects=counts.reconnects,
            stalls=counts.stalls,
        )

    def families(self) -> list[Family]:
        """Everything, for Prometheus. Labels come from declared methods, kinds of error and a bounded table."""
        this, server, counts = self.this, self.call_server, self.this.counts
        peers = list(self.roster.peers.values())
        links = [p.link for p in peers if p.link is not None]
        ours = sorted(self.dispatcher.methods())
        answered = [((topic, name), o.tally) for (topic, name), o in ours if o.row.kind == "call" and o.tally.count]
        cast_to = [((topic, name), o.tally) for (topic, name), o in ours if o.row.kind == "cast" and o.tally.count]
        asked = sorted(counts.asked.items())
        statuses = Counter(str(p.shown_status) for p in peers if p.listed)
        sent = Counter[str]()
        for topic, number in self.pubsub.publisher.sent().items():
            sent[topic.partition("@")[0]] += number
        return [
            gauge("nova0_info", "Node info; always 1.", Sample({"node": this.node, "version": nova0.__version__}, 1)),
            gauge(PRE + "up_seconds", "Seconds since this node started.", value=time.monotonic() - counts.started_at),
            counter(PRE + "calls_asked_total", "Calls made by this node, by outcome.", *_outcomes(asked)),
            counter(PRE + "calls_answered_total", "Calls handled by this node, by outcome.", *_outcomes(answered)),
            counter(PRE + "casts_heard_total", "Casts handled by this node, by outcome.", *_outcomes(cast_to)),
            histogram(PRE + "asked_seconds", "Round-trip time of outgoing calls.", _timings(asked)),
            histogram(PRE + "answered_seconds", "Run time of handled calls.", _timings([*answered, *cast_to])),
            counter(
                PRE + "calls_refused_total",
                "Calls rejected before they started.",
                *(Sample({"reason": kind}, n) for kind, n in sorted(counts.refused_calls.items())),
            ),
            gauge(PRE + "calls_running", "Calls in progress on this node.", value=server.running),
            gauge(PRE + "calls_waiting", "Calls made by this node that are waiting for a reply.",
                  value=sum(len(x.pending) for x in links)),
            gauge(PRE + "casts_running", "Casts in progress on this node.", value=self.pubsub.subscriber.running),
            counter(
                PRE + "casts_sent_total",
                "Casts published.",
                *(Sample({"topic": topic}, n) for topic, n in sorted(sent.items())),
            ),
            counter(PRE + "casts_dropped_total", "Casts dropped due to overload.", value=counts.casts_dropped),
            counter(PRE + "gaps_total", "Gaps detected in the sequence of received casts.", value=counts.gaps),
            gauge(PRE + "peers", "Known nodes.", *(Sample({"status": str(s)}, statuses[str(s)]) for s in Status)),
            gauge(PRE + "links", "Outgoing links that are connected.", value=sum(x.up for x in links)),
            counter(PRE + "links_up_total", "Times that an outgoing link connected.", value=counts.links_up),
            counter(PRE + "links_cut_total", "Times that an outgoing link disconnected.", value=counts.links_cut),
            counter(PRE + "reconnects_total", "Times that a link reconnected.", value=counts.reconnects),
            counter(PRE + "received_bytes_total", "Payload bytes received.", *_by_kind(counts, "bytes_in")),
            counter(PRE + "sent_bytes_total", "Payload bytes sent.", *_by_kind(counts, "bytes_out")),
            counter(PRE + "received_frames_total", "Frames received; a frame may hold many messages.",
                    *_by_kind(counts, "frames_in")),
            counter(PRE + "sent_frames_total", "Frames sent.", *_by_kind(counts, "frames_out")),
            gauge(
                PRE + "queue_frames",
                "Frames queued for slow peers.",
                Sample({"of": "answers"}, server.queued()),
                Sample({"of": "calls"}, sum(x.queued() for x in links)),
            ),
            gauge(PRE + "streams", "Streams open on this node.", value=len(self.streams.service.open)),
            counter(PRE + "streams_total", "Streams opened to or from this node.", value=self.streams.service.opened),
            gauge(PRE + "journal_records", "Requests kept for deduplication.", value=len(server.journal)),
            counter(PRE + "strangers_refused_total", "Connections and messages refused from non-members.",
                    value=this.refusals.count),
            counter(PRE + "loop_stalls_total", "Times that something blocked the event loop.", value=counts.stalls),
            counter(PRE + "loop_stalled_seconds_total", "Time the event loop was blocked.", value=counts.stalled_s),
            *process_families(),
*counts.more_families(),
            *counts.usage_families(),
        ]  # fmt: skip

    def listener_families(self) -> list[Family]:
        """Return what the HTTP listener serves."""
        return [*self.families(), *self.this.counts.listener_families()]


def _sum(tallies: list[Tally]) -> list[int]:
    rows = [t.buckets for t in tallies]
    return [sum(column) for column in zip(*rows, strict=True)] if rows else [0] * (len(BOUNDS_S) + 1)


def _outcomes(tallies: list[tuple[tuple[str, str], Tally]]) -> list[Sample]:
    return [
        Sample({"topic": topic, "method": method, "outcome": outcome}, count)
        for (topic, method), tally in tallies
        for outcome, count in tally.outcomes().items()
    ]


def _timings(tallies: list[tuple[tuple[str, str], Tally]]) -> list[tuple[dict[str, str], Tally]]:
    return [({"topic": topic, "method": method}, tally) for (topic, method), tally in tallies]


def _by_kind(counts: Counts, name: str) -> list[Sample]:
    return [
        Sample({"of": "calls"}, getattr(counts.calls, name)),
        Sample({"of": "casts"}, getattr(counts.casts, name)),
        Sample({"of": "streams"}, getattr(counts.streams, name)),
    ]
