"""What happens once: the cluster's keys, the role of this machine, TLS for a public API."""

from __future__ import annotations

import argparse
import ipaddress
import os
import socket
from pathlib import Path
from typing import Any

from nova0.cli.failure import Failure
from nova0.cli.machine import processes, state
from nova0.cli.machine import role as roles
from nova0.cli.machine.mesh_door import ROOTS_STATE
from nova0.cli.machine.role import Role


def role_of(args: argparse.Namespace, state_path: Path, conf: Any) -> Role:
    """The stored role, or a new controller's; what the command line says is put on top and stored."""
    stored = roles.load(state_path)
    role = stored or Role(runs=_new(args, state_path))
    if args.no_host and "host" in role.runs and "controller" in role.runs:
        role.runs = ["controller"]
    given = {name: value for name, _, value in _given(args) if name != "NOVA0_PUBLIC_ADDRESS"}
    if args.public:
        if "controller" not in role.runs:
            raise Failure("--public applies only to the controller, and this machine is a compute host", code=2)
        given.update(public(args.public, state_path))
    elif (address := role.environment.get("NOVA0_PUBLIC_ADDRESS", "")) in ("0.0.0.0", "::"):  # noqa: S104
        given.update(public(address, state_path))  # The certificate must name the machine's current address.
    role.environment.update(given)
    return role


def _given(args: argparse.Namespace) -> list[tuple[str, str, str]]:
    """Of what the line of `up` says: the variable it is stored as, the option, its value."""
    given = [
        ("NOVA0_HOST", "--host", args.host),
        ("NOVA0_API__OSAPI_LISTEN_PORT", "--port", args.port),
        ("NOVA0_COMPUTE_DRIVER", "--fake" if args.fake else "--driver", "fake" if args.fake else args.driver),
        ("NOVA0_MESH__JOIN", "--join", ",".join(args.join) if args.join else None),
        ("NOVA0_PUBLIC_ADDRESS", "--public", args.public),
    ]
    return [(name, option, str(value)) for name, option, value in given if value is not None]


def not_as_it_runs(args: argparse.Namespace, state_path: Path) -> list[str]:
    """Options of the line that differ from what runs here already."""
    stored = roles.load(state_path)
    running = {"NOVA0_API__OSAPI_LISTEN_PORT": "8774", **(stored.environment if stored else {})}
    return [option for name, option, value in _given(args) if running.get(name) != value]


def _new(args: argparse.Namespace, state_path: Path) -> list[str]:
    """What a machine without a stored role runs: a join that was cut short left a host."""
    if state.is_hosts(state_path):
        return ["host"]
    return ["controller"] if args.no_host else ["controller", "host"]


def public(address: str, state_path: Path) -> dict[str, str]:
    """Options that put the API on `address` with TLS. An address of another machine (NAT, a name): listen on all."""
    from nova0.controller import tls
    from nova0.processes.node_options import reachable_address

    if not address or (any(character in address for character in "/ :") and not _is_address(address)):
        raise Failure(f"--public {address}: give an address or a host name, without port or scheme", code=2)
    files = tls.ensure(state_path / "tls", list(dict.fromkeys([address, reachable_address(address)])))
    return {
        "NOVA0_API__OSAPI_LISTEN": address if _is_local(address) else "0.0.0.0",  # noqa: S104 - asked for
        "NOVA0_API__TLS_CERT_FILE": str(files.certificate),
        "NOVA0_API__TLS_KEY_FILE": str(files.key),
        "NOVA0_PUBLIC_ADDRESS": address,
    }


def _is_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True


def _is_local(address: str) -> bool:
    if not _is_address(address):
        return False
    probe = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM)
    try:
        probe.bind((address, 0))
    except OSError:
        return False
    finally:
        probe.close()
    return True


def check_port(role: Role) -> None:
    """Raise Failure before anything is made where the API's port is taken."""
    if "controller" not in role.runs:
        return
    listen = role.environment.get("NOVA0_API__OSAPI_LISTEN", "127.0.0.1")
    port = int(role.environment.get("NOVA0_API__OSAPI_LISTEN_PORT", "8774"))
    if not is_free(listen, port):
        if os.geteuid() != 0 and processes.holder(ROOTS_STATE, "up"):
            raise Failure(
                "root already runs a cloud on this machine: use it with sudo, or start a second one with --port"
            )
        raise Failure(
            f"port {port} on {listen} is in use or cannot be bound: stop the process that uses it, or choose another "
            "with --port"
        )


def is_free(listen: str, port: int) -> bool:
    """Whether a process could listen there; port 0: on any port."""
    with socket.socket(socket.AF_INET6 if ":" in listen else socket.AF_INET, socket.SOCK_STREAM) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((listen, port))
        except OSError:
            return False
    return True


def ensure_cluster(state_path: Path, host: str) -> bool:
    """Make root, signer and this machine's certificate. True on the first start of a cluster."""
    from nova0 import rpcapi
    from nova0.mesh.trust import identity

    rpcapi.surfaces()  # whose topics go into the certificate
    folder = state_path / "mesh"
    if identity.is_member(folder):
        return False
    identity.create_cluster(folder, host)
    return True
