"""A peer that cannot be dialled: whether its process ended, or no way leads there."""

from __future__ import annotations

import subprocess
import sys

import pytest

DIAL = """
import sys
import zmq
from gevent.event import AsyncResult
from nova0.mesh.transport.monitor import DialMonitor
context = zmq.Context()
socket = context.socket(zmq.DEALER)
socket.setsockopt(zmq.RECONNECT_IVL, -1)
socket.setsockopt(zmq.LINGER, 0)
told = AsyncResult()
watch = DialMonitor(context, socket, lambda why, locked_out: told.set(why))
socket.connect(sys.argv[1])
print(told.get(timeout=20))
watch.close()
socket.close()
context.term()
"""


def dialled(endpoint: str, *before: str) -> str:
    words = [*before, sys.executable, "-c", DIAL, endpoint]
    return subprocess.run(words, capture_output=True, text=True, timeout=60, check=True).stdout.strip()


def test_a_port_that_is_closed_is_an_ended_process():
    assert dialled("tcp://127.0.0.1:1") == "nothing listens on the port: the process is not running"


@pytest.mark.root
def test_where_no_way_leads_no_process_is_said_to_have_ended():
    assert (
        dialled("tcp://10.9.9.9:1", "unshare", "--net")
        == "the peer cannot be reached from here: Network is unreachable"
    )
