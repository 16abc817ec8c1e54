"""What the two processes of a machine, `controller` and `host`, take from their options: names, addresses, folders,
and the settings of their node."""

from __future__ import annotations

import socket
from pathlib import Path
from typing import Any

from oslo_config import cfg

from nova0 import config
from nova0.config import CONF

config.declare(
    [
        cfg.StrOpt(
            "osapi_listen",
            default="127.0.0.1",
            help="Address that the API listens on. For remote access, use `nova0 up --public ADDRESS`.",
        ),
        cfg.PortOpt("osapi_listen_port", default=8774, help="Port of the API."),
        cfg.StrOpt("public_url", help="Public URL of the API, if different from http(s)://LISTEN:PORT."),
        cfg.IntOpt(
            "connections_per_address",
            default=256,
            min=1,
            help="Maximum API connections per client address (an IPv6 /64 counts as one address). Above the limit, the "
            "longest-idle connection is closed. Behind a reverse proxy, all clients share one address, so set this to "
            "2000, the overall connection limit.",
        ),
        cfg.IntOpt(
            "api_workers",
            default=0,
            min=0,
            max=64,
            help="Number of API worker processes, each with its own log (api-N.log). Use one per CPU core available to "
            "the API. 0: the controller process serves the API.",
        ),
        cfg.StrOpt("tls_cert_file", help="TLS certificate chain (PEM). If set, the API uses HTTPS only."),
        cfg.StrOpt("tls_key_file", help="Private key for tls_cert_file (PEM, mode 0600)."),
    ],
    group="api",
)
config.declare(
    [
        cfg.StrOpt(
            "listen",
            default="0.0.0.0",  # noqa: S104
            help="Address that the mesh binds to. Peers with unknown keys can reach only the join port. If the "
            "advertised address is IPv6, the default is :: (IPv4 and IPv6).",
        ),
        cfg.StrOpt("advertise", default="", help="Address advertised to peers. Default: my_ip, or its default."),
        cfg.IntOpt(
            "join_port",
            default=0,
            deprecated_opts=[cfg.DeprecatedOpt("door_port", group="mesh")],
            help="Port on which the controller accepts join requests. 0: use 7740, or any free port if 7740 is in use. "
            "The former name, door_port, is also accepted.",
        ),
        cfg.ListOpt("join", default=[], help="Join addresses (HOST[:PORT]) to try in addition to known peers."),
        cfg.BoolOpt(
            "mdns", default=True, help="Discover peers by mDNS. If false, only --join and known peers are used."
        ),
        cfg.StrOpt(
            "metrics_listen",
            default="",
            help="HOST:PORT (or PORT on loopback) on which the host process serves /metrics for Prometheus. The "
            "controller uses the next port. There is no authentication. Default: disabled.",
        ),
        cfg.ListOpt("interfaces", default=[], help="Addresses or interface names to use for mDNS. Default: all."),
    ],
    group="mesh",
)

config.declare(
    [
        cfg.BoolOpt(
            "use_local",
            default=False,
            help="On the controller's machine, run the host's agents in the controller process. This saves memory, but "
            "a restart of either affects both. Other machines are not affected by this option.",
        )
    ],
    group="conductor",
)


def host_name() -> str:
    """This machine's name in the cluster: the one it joined with, whatever it is called by now."""
    from nova0.mesh.trust.identity import joined_as

    return joined_as(mesh_dir()) or wanted_name()


def wanted_name() -> str:
    """The name it would join with: the option's, else its host name, short."""
    return CONF.host or socket.gethostname().partition(".")[0] or "localhost"


def alone_note(address: str) -> str:
    """A note for a machine whose own address, for want of another, is loopback; "" where it is not, or was set."""
    if CONF.mesh.advertise or CONF.my_ip or not (address.startswith("127.") or address == "::1"):
        return ""
    return (
        "this machine has only a loopback address: no other machine can join or be reached. Add an address or set "
        "my_ip, then run `nova0 down` and `nova0 up`"
    )


def reachable_address(listen: str) -> str:
    """Return the address at which clients reach a listener: this machine's own if it listens on a wildcard address."""
    from nova0.mesh.settings import MeshSettings
    from nova0.mesh.transport.addresses import own_address

    if listen not in ("0.0.0.0", "::"):  # noqa: S104
        return listen
    return own_address(MeshSettings(state_dir="", host="", process="controller", advertise=CONF.my_ip or ""))


def state_dir() -> Path:
    return Path(CONF.state_path)


def mesh_dir() -> Path:
    return state_dir() / "mesh"


def mesh_settings(process: str, roles: tuple[str, ...], **more: Any) -> Any:
    """Settings of this machine's node for one process, from the options."""
    from nova0 import rpcapi
    from nova0.mesh.settings import DOOR_PORT, FIRST_PORTS, MeshSettings
    from nova0.mesh.transport.addresses import own_address

    rpcapi.surfaces()  # whoever offers one of these topics without the role for it is known for that from the start
    options = CONF.mesh
    settings = MeshSettings(
        state_dir=str(mesh_dir()),
        host=host_name(),
        process=process,
        roles=roles,
        listen=options.listen,
        advertise=options.advertise or CONF.my_ip or "",
        door_port=options.join_port if "controller" in roles else 0,
        usual_door_port=DOOR_PORT if "controller" in roles else 0,
        join=tuple(options.join),
        mdns=options.mdns,
        interfaces=tuple(options.interfaces),
        metrics_listen=metrics_listen(options.metrics_listen, process),
        socket_path=str(state_dir() / "run" / f"mesh-{process}.sock"),
        **more,
    )
    settings.advertise = own_address(settings)
    # Simulated clouds and users' agents leave the standard ports to the real cloud that may start on this machine.
    settings.first_port = 0 if CONF.compute_driver == "fake" else FIRST_PORTS.get(process, 0)
    if ":" in settings.advertise and settings.listen == "0.0.0.0":  # noqa: S104 - nobody would reach it there
        settings.listen = "::"
    return settings


def metrics_listen(wanted: str, process: str) -> str:
    """The address for one process of this machine: the controller's is one port on, users' agents have none."""
    if not wanted or process not in ("host", "controller"):
        return ""
    from nova0.mesh.metrics.server import address

    host, port = address(wanted)
    return f"[{host}]:{port + (process == 'controller')}"
