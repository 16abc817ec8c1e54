"""Reserves TCP ports for servers that tests start while other tests run in parallel."""

import random
import socket
from collections import deque

# The kernel takes the ports of outgoing connections from 32768 up, and `nova0 expose` takes ports from 20000 up without
# a reservation. Neither reaches this range.
PORTS = range(21000, 32000)
_reservations = deque()
MAX_RESERVATIONS = 64


def free_port() -> int:
    """Return a port on which nothing listens, and which no other test process was given recently."""
    while True:
        port, reservation = random.SystemRandom().choice(PORTS), socket.socket(socket.AF_UNIX)
        try:
            reservation.bind(f"\0nova0-test-port-{port}")
            with socket.socket() as probe:
                probe.bind(("", port))
        except OSError:
            reservation.close()
            continue
        _reservations.append(reservation)
        if len(_reservations) > MAX_RESERVATIONS:
            _reservations.popleft().close()
        return port
