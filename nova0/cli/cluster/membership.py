"""Tokens and joining for the commands: what the mesh does, said in this machine's terms."""

from __future__ import annotations

import os
from pathlib import Path

from nova0.cli.failure import Failure
from nova0.cli.machine import processes

LIFETIME_S = 3600.0


def mint(
    state_path: Path,
    *,
    uses: int = 1,
    lifetime_s: float = LIFETIME_S,
    host: str | None = None,
    roles: tuple[str, ...] = ("host",),
    topics: tuple[str, ...] = (),
) -> str:
    """A new join token, good at this controller. Failure elsewhere, while the controller is down, or where these
    topics cannot be given."""
    from nova0.mesh.errors import BadArguments
    from nova0.mesh.membership import joining
    from nova0.processes import node_options

    facts = processes.facts(state_path, "controller")
    if facts is None:
        raise Failure("no controller runs here: create tokens on the controller (see `nova0 agents`)")
    settings = node_options.mesh_settings("controller", ("controller",))
    if facts.get("failover"):
        from nova0.controller.db import access
        from nova0.controller.failover.join_tokens import SharedTokens

        settings.token_store = SharedTokens(state_path / "mesh", str(access.own(state_path)))
    settings.door_port = int(facts["door_port"])
    settings.advertise = facts.get("address") or settings.advertise  # as others hear it, whatever this shell has set
    try:
        return joining.mint_token(settings, uses=uses, lifetime_s=lifetime_s, host=host, roles=roles, topics=topics)
    except BadArguments as error:
        raise Failure(f"--topic: {error.message}", code=2) from None


def doors(token: str, named: list[str]) -> list[str]:
    """Where the operator says the controller answers, as HOST:PORT; without a port it is the token's. Raises Failure,
    JoinRefused for what is no token."""
    from nova0.mesh.transport.addresses import parse_seed
    from nova0.mesh.trust import tokens

    usual, found = tokens.parse(token).seeds[0].door_port, []
    for text in named:
        try:
            host, port = parse_seed(text, usual)
        except ValueError as error:
            raise Failure(f"--controller {error}", code=2) from None
        found.append(f"[{host}]:{port}" if ":" in host else f"{host}:{port}")
    return found


def refuse_unfit(state_path: Path, token: str, *, runs_servers: bool = True) -> None:
    """What would keep this machine's agents from starting, looked at before the token is spent. Raises Failure,
    JoinRefused for what is no token."""
    from nova0.cli.cluster.first_start import is_free
    from nova0.config import CONF
    from nova0.mesh.local.socket import LONGEST_NAME
    from nova0.mesh.trust import tokens
    from nova0.objects.errors import DriverError, NetworkError
    from nova0.processes import host_process, node_options

    kept = "The token was not used"
    roles = tokens.parse(token).roles
    socket = os.fsencode(state_path / "run/mesh-controller.sock")
    if len(socket) > LONGEST_NAME:
        raise Failure(f"{state_path} is too long for a socket path: set a shorter NOVA0_STATE_PATH. {kept}")
    if not is_free(CONF.mesh.listen, 0):
        raise Failure(f"mesh.listen = {CONF.mesh.listen} is not an address of this machine. {kept}")
    scraped = node_options.metrics_listen(CONF.mesh.metrics_listen, "host")
    if scraped:
        host, port = scraped.rsplit(":", 1)
        if not is_free(host.strip("[]"), int(port)):
            raise Failure(f"mesh.metrics_listen = {scraped} is in use or cannot be bound. {kept}")
    if not runs_servers or (roles and "host" not in roles):
        return  # no servers run on such a machine
    try:
        host_process.refuse_unfit()
    except (DriverError, NetworkError) as error:
        raise Failure(f"{error.message}. {kept}") from error


def join(token: str, doors: list[str]) -> None:
    """Make this machine a member under its host name; `doors` are tried before the token's. Raises JoinRefused,
    Unreachable or Failure, with the remedy."""
    from nova0.mesh.membership import joining
    from nova0.mesh.trust import identity, tokens
    from nova0.processes import node_options

    folder = node_options.mesh_dir()
    holds = identity.is_member(folder) and any((node_options.state_dir() / "instances-records").glob("*.json"))
    if holds and identity.load(folder).cluster != tokens.parse(token).cluster:  # it was evicted from the one it is in
        raise Failure(
            "this machine still has guests from the cluster that evicted it: remove them with `nova0 leave "
            "--without-controller` before joining another"
        )
    settings = node_options.mesh_settings("host", ("host",))
    settings.host = node_options.wanted_name()  # one that was evicted may come back under another
    settings.join = (*doors, *settings.join)
    joining.join(settings, token)
