"""Tests that service calls inside Caller.atomic happen together or not at all."""

from dataclasses import replace
from uuid import uuid4

import pytest

from nova0.controller.caller import Caller
from nova0.controller.context import RequestContext
from nova0.controller.db.network_tables import SecurityGroupRow
from nova0.controller.errors import Conflict
from nova0.controller.network.service import security_groups
from nova0.controller.network.service.security_groups import SecurityGroupSpec


class Guests:
    def __init__(self):
        self.notified = []

    def networks_changed(self, ids):
        self.notified.append(ids)


@pytest.fixture
def caller(compute):
    context = RequestContext(request_id="", user_id="u", project_id=uuid4().hex, roles=frozenset({"member", "reader"}))
    return Caller(context=context, services=replace(compute.cloud.services, guests=Guests()))


def names(caller):
    return {row.name for row in caller.store.read(lambda: SecurityGroupRow.where("project_id = ?", caller.project_id))}


def create(inside, *wanted):
    for name in wanted:
        security_groups.create(inside, SecurityGroupSpec(name=name))
        inside.services.guests.networks_changed([name])


def test_an_error_undoes_the_earlier_calls_and_notifies_no_host(caller):
    with pytest.raises(Conflict):
        caller.atomic(lambda inside: create(inside, "web", "default"))
    assert (names(caller), caller.services.guests.notified) == (set(), [])


def test_a_transaction_that_starts_again_for_the_hosts_takes_effect_once(caller):
    def function(inside):
        create(inside, "web", "db")
        assert not caller.services.guests.notified
        return [one.host for one in inside.services.hosts.all()], inside.services.hosts.is_alive("absent")

    assert caller.atomic(function) == ([one.host for one in caller.services.hosts.all()], False)
    assert (names(caller), caller.services.guests.notified) == ({"default", "web", "db"}, [["web"], ["db"]])


def test_a_call_that_waits_for_a_host_is_refused(caller):
    with pytest.raises(RuntimeError, match=r"inside Caller\.atomic"):
        caller.atomic(lambda inside: inside.services.guests.doctor("lab1"), write=False)
