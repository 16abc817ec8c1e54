"""A request that a follower forwards keeps the properties of its connection that bucket policies can test."""

import socket
from types import SimpleNamespace

import gevent
import pytest

from nova0.controller.auth.aws_policy.requester import Requester
from nova0.processes import api_ports
from nova0.processes.failover.leader_agent import LeaderAgent
from nova0.relay import SocketEnd


@pytest.mark.once
@pytest.mark.parametrize(("api", "is_secure"), [("", "true"), ("s3", "false")])
def test_it_is_secure_if_its_port_has_tls(monkeypatch, api, is_secure):
    def app(environ, start_response):
        seen.update(Requester(environ).keys())
        start_response("204 No Content", [])
        return []

    seen, node = {}, SimpleNamespace(offer_stream=lambda purpose, handler, expires_s: handler)
    monkeypatch.setattr(
        api_ports, "configured", lambda: [api_ports.Place("", 1, ("cert", "key")), api_ports.Place("s3", 2, None)]
    )
    leader, (follower, stream) = LeaderAgent(node, None, app, 1, bool), socket.socketpair()
    relaying = gevent.spawn(leader.forward("192.0.2.9", api), SocketEnd(stream, "the follower", OSError))
    with follower:
        follower.sendall(b"GET / HTTP/1.0\r\n\r\n")
        assert b" 204 " in follower.recv(1000)
    relaying.get()
    leader._server.stop()
    assert seen == {"aws:sourceip": "192.0.2.9", "aws:securetransport": is_secure}
