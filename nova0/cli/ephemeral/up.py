"""`nova0 up --fake --ephemeral`: start a cloud for tests, say how to use it, and stay until it is to end."""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import shlex
import signal
import subprocess
import sys
import time
from ipaddress import IPv4Address

from nova0.cli.failure import Failure
from nova0.testing import CloudError, EphemeralCloud, credentials
from nova0.testing.cloud import ConfiguredCloud

LOOK_S = 0.2  # whether who started this command is still there
OF_LASTING_CLOUDS = (
    "config_file",
    "driver",
    "public",
    "vip",
    "host",
    "join",
    "no_host",
    "new_store",
    "this_store",
    "no_seed",
)


def up(args: argparse.Namespace) -> int:
    """Exit code of the command."""
    began, parent = time.monotonic(), os.getppid()
    if not args.fake:
        raise Failure("--ephemeral needs --fake: real guests would outlive their cloud", code=2)
    if given := [f"--{name.replace('_', '-')}" for name in OF_LASTING_CLOUDS if getattr(args, name)]:
        raise Failure(
            f"--ephemeral cannot be combined with {', '.join(given)}: it runs simulated hosts on loopback", code=2
        )
    try:
        chosen = credentials.chosen()
    except ValueError as error:
        raise Failure(str(error), code=2) from None
    try:
        listen = None if args.listen is None else str(IPv4Address(args.listen))
    except ValueError:
        raise Failure(f"--listen: {args.listen!r} is not an IPv4 address, such as 0.0.0.0", code=2) from None
    for number in (signal.SIGINT, signal.SIGTERM):  # a shell's `&` has the first ignored
        signal.signal(number, signal.default_int_handler)
    cloud = ConfiguredCloud(
        args.port or 0,
        chosen,
        listen,
        detached=args.daemon,
        hosts=args.hosts or 1,
        external_network=args.external_network,
    )
    with contextlib.ExitStack() as stack:
        try:
            stack.enter_context(cloud)
        except CloudError as error:
            raise Failure(str(error)) from error
        print(json.dumps(cloud.facts) if args.json else _how_to_use(cloud, time.monotonic() - began, args.daemon))
        sys.stdout.flush()
        if args.daemon:
            stack.pop_all()
            return 0
        assert cloud.process is not None
        while os.getppid() == parent:
            with contextlib.suppress(subprocess.TimeoutExpired):
                if code := cloud.process.wait(LOOK_S):
                    raise Failure(f"the ephemeral cloud exited with code {code}: {cloud.last_words()}")
                break
    return 0


def _how_to_use(cloud: EphemeralCloud, took_s: float, daemon: bool) -> str:
    variables = " ".join(f"{name}={shlex.quote(value)}" for name, value in cloud.environment.items())
    ending = f"`kill {cloud.facts['pid']}`" if daemon else "Ctrl-C"
    return (
        f"nova0 is up after {took_s:.1f} s: {cloud.url} (ephemeral: {ending} stops it and deletes its data)\nexport "
        f"{variables}\ntry: openstack --os-cloud nova0 server create --image tiny --flavor m1.tiny --network private "
        "first"
    )
