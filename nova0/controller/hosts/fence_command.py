"""Switching a host off by the operator's program: IPMI, Redfish, a power strip."""

from __future__ import annotations

import shlex
import subprocess
import time

import gevent
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.objects.fields import one_line
from nova0.system import programs

CALL_S = 60.0  # for each call
OFF_WITHIN_S = 30.0
LOOK_S = 2.0

declare(
    [
        cfg.StrOpt(
            "fence_command",
            help="Program that the controller runs to power off an unreachable host whose servers use automatic "
            "evacuation. It is called with `off HOST`, then with `status HOST`, which must print off. See "
            "docs/how-to/evacuate.md.",
        ),
        cfg.FloatOpt(
            "fence_after_s", default=60.0, min=0, help="Seconds that a host must be down before fence_command is run."
        ),
    ]
)


class NotFenced(Exception):
    """The host may still run; the message says why."""


def switch_off(host: str) -> None:
    """Returns only when a call of its own has said that the host is off. Raises NotFenced."""
    _call("off", host)
    deadline = time.monotonic() + OFF_WITHIN_S
    while (status := _call("status", host)) != "off":
        if time.monotonic() > deadline:
            raise NotFenced(f"fence_command status {host} printed {status!r:.80}, not off")
        gevent.sleep(LOOK_S)  # nothing tells of a power supply


def _call(action: str, host: str) -> str:
    """Its other words are in no message: they may hold a password."""
    try:
        done = programs.run([*shlex.split(CONF.fence_command), action, host], timeout_s=CALL_S)
    except subprocess.TimeoutExpired:
        raise NotFenced(f"fence_command {action} {host} timed out after {CALL_S:g} s") from None
    except (OSError, ValueError) as error:
        raise NotFenced(f"fence_command can't be run: {error}") from None
    if done.returncode:
        raise NotFenced(
            f"fence_command {action} {host} exited with status {done.returncode}: {one_line(done.stderr[-200:])}"
        )
    return done.stdout.strip()
