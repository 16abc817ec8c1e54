"""Calls the bare-metal methods of this machine's compute agent."""

from __future__ import annotations

import argparse
from typing import Any

from nova0.cli.machine import mesh_door

TIMEOUT_S = 600


def call(args: argparse.Namespace, method: str, **arguments: Any) -> Any:
    with mesh_door.local_node(args, ("host",)) as local:
        return local.call(f"compute@{local.members()[0]['host']}", method, arguments, timeout_s=TIMEOUT_S)
