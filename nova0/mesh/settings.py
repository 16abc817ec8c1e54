"""What a node is told at start; the mesh reads no configuration file of its own."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from nova0.mesh.wire import SPEAKS

DOOR_PORT = 7740  # where a controller's door is looked for when `--join HOST` names no port
# A process has five consecutive ports: join port, calls, events, streams and (on a controller) inbox. During a key
# rotation it listens with both keys, so it alternates between these and the five that are ALTERNATE_OFFSET higher.
FIRST_PORTS = {"controller": DOOR_PORT, "host": DOOR_PORT + 5}
ALTERNATE_OFFSET = 10
STANDARD_PORTS = range(DOOR_PORT, DOOR_PORT + 2 * ALTERNATE_OFFSET)


@dataclass(kw_only=True)
class MeshSettings:
    """One process of one machine. Several processes share `state_dir`, key and certificate."""

    state_dir: str  # e.g. /var/lib/nova0/mesh; 0700
    host: str  # this machine's name in the cluster
    process: str = "host"  # tells processes of one machine apart: node name is host/process
    roles: tuple[str, ...] = ("host",)  # of this process; what the certificate lacks is not taken
    topics: tuple[str, ...] = ()  # announced besides those of the offered agents

    listen: str = "0.0.0.0"  # noqa: S104  (address the sockets bind to; unknown keys get no further than the door)
    advertise: str = ""  # address others are told; default: `listen`, or the one of the default route
    door_port: int = 0  # 0, as for all others: the port of the last start if it is free, else any
    usual_door_port: int = 0  # where door_port is 0: tried after the port of the last start
    first_port: int = 0  # the first of the five ports to try when those of the last start are unknown or taken

    join: tuple[str, ...] = ()  # HOST[:PORT] of doors to try besides the remembered ones
    mdns: bool = True
    interfaces: tuple[str, ...] = ()  # addresses or names mDNS speaks on; default: all

    reconnect_s: tuple[float, float] = (0.02, 3.0)  # first and longest pause between two dials, randomised
    handshake_s: float = 2.0
    ring: int = 2  # neighbours on each side that a host keeps links with
    links_kept: int = 16  # a controller with more peers than this dials hosts only when it has to ask them
    many: int = 128  # with more, links have no heartbeats of ZMTP, and a restarted controller waits before it speaks
    # between looks at the loop: one blocked for twice as long is logged with what blocked it; 0: not
    stall_ms: int = 100
    goodbye_s: float = 5.0  # running methods may take this long at `stop`

    calls_running: int = 512  # methods at work at once; more get Busy
    casts_running: int = 2048  # casts at work at once; more are lost, and said to be lost
    calls_waiting: int = 4096  # calls of ours without an answer, per peer; more get Busy
    queue: int = 4096  # messages waiting for one slow peer
    peers: int = 10_000  # nodes known at once

    socket_path: str = ""  # UNIX socket for this machine's command line; "": none

    speaks: tuple[int, int] = SPEAKS  # protocols; others only to act as a node of another version

    dmi_file: str = "/sys/class/dmi/id/product_uuid"  # what tells a copied disk; "": not looked at
    machine_id_file: str = "/etc/machine-id"

    metrics_listen: str = ""  # HOST:PORT for Prometheus, in the clear and for whoever reaches it; "": none

    store_id: str = ""  # controllers: identity of the store behind them
    commit_mark: Callable[[], int] = field(default=lambda: 0)
    epoch: int = 0  # A controller with a store leads in this epoch.
    token_store: Any = None  # A TokenStore that replaces the file of join tokens.

    @property
    def node(self) -> str:
        return f"{self.host}/{self.process}"
