"""Defines the options that `nova0 balancer create` and `nova0 balancer set` have in common."""

from __future__ import annotations

import argparse

from nova0.cli import number

HTTPS = "TERMINATED_HTTPS"
_PROTOCOLS = {"tcp": "TCP", "http": "HTTP", "https": HTTPS, "udp": "UDP"}


def port(text: str) -> dict[str, object]:
    ports, slash, name = text.partition("/")
    if not (protocol := _PROTOCOLS.get(name.lower() if slash else "tcp")):
        raise argparse.ArgumentTypeError(f"{text[:80]!r}: the protocol must be tcp, http, https or udp")
    front, colon, back = ports.partition(":")
    default = "80" if protocol == HTTPS else front
    return {"protocol": protocol, "port": number.port(front), "member_port": number.port(back if colon else default)}


def configure(parser: argparse.ArgumentParser, *, needs_port: bool) -> None:
    parser.add_argument(
        "--port",
        action="append",
        required=needs_port,
        type=port,
        metavar="PORT[:SERVERPORT][/PROTOCOL]",
        help="port to listen on, the servers' port (default: the same, or 80 for https), and tcp (default), http, "
        "https or udp; repeatable",
    )
    parser.add_argument(
        "--check-path",
        metavar="PATH",
        help="check the servers of these ports, except for UDP, by requesting this URL path (default: by connecting)",
    )
    parser.add_argument("--cert", metavar="FILE", help="for https: PEM file with the certificate and its chain")
    parser.add_argument("--key", metavar="FILE", help="PEM file with the private key, unless --cert contains it")
