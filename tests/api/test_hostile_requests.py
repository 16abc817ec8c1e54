"""No request of any route, whatever it says, is a fault of ours or takes the loop's thread for long.

The requests are made from the routes and their schemas (hostile.py), sent to the application in this thread; what they
cost on the loop's thread and on the store's threads is counted, and also timed (see tests/timing.py).
"""

import os
import random
import zlib

import pytest
from hostile import CPU_MOST_S, Client, of_route, routes
from network_requests import make_network
from volume_requests import make

from nova0.controller.api.application import make_app
from nova0.controller.api.compute import server_actions
from nova0.controller.auth import attempts
from nova0.controller.conductor import engine
from tests.timing import also_timed

ROUTES = list(routes())
QUICK, WHOLE = 3, 120  # requests of each route; there are 130,000 in all
FAULTS = {500, 502, 504, 507}
ALIKE = ("/placement", "/volume/v3")  # whose routes are much alike


@pytest.fixture(scope="module")
def target(cloud, compute):
    """(client of an administrator, ids for paths): one of everything, none of it the administrator's own self."""
    victim = cloud.new_user("victim", "victims", "member")
    server = compute.boot("target", http=cloud.admin)
    made = make_network(cloud.admin)["id"]
    cloud.admin.post("/v2.1/os-aggregates", {"aggregate": {"name": "target"}})
    cloud.admin.post("/image/v2/metadefs/namespaces", {"namespace": "name"})  # what stands for any other id
    host = cloud.admin.get("/placement/resource_providers").json()["resource_providers"][0]["uuid"]
    volume = make(cloud.admin, size=1)
    snapshot = make(cloud.admin, "snapshot", volume_id=volume)
    ids = {
        "server_id": server, "image_id": compute.image_id, "network_id": made, "id": made, "kind": "networks",
        "flavor_id": compute.flavor_id, "aggregate_id": "1", "project_id": victim.project_id,
        "user_id": victim.user_id, "target_id": victim.project_id, "port": "22", "provider_id": host,
        "consumer_id": host, "volume_id": volume, "owner_id": volume, "snapshot_id": snapshot,
    }  # fmt: skip
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(engine, "AT_ONCE", 0)  # what they begin is not done: its time is not theirs
        patch.setattr(server_actions, "AWAIT_S", 0.01)
        patch.setattr(attempts, "FIRST_WAIT_S", 0.0)  # what guesses wait is tried by test_guessing
        yield Client(make_app(cloud.services), cloud.services, cloud.admin.token), ids


def _try(target, mount, route, most, timed):
    client, ids = target
    seed = zlib.crc32(f"{mount} {route.method} {route.path} {route.action}".encode())
    seed ^= int(os.environ.get("NOVA0_TEST_SEED", "0"))
    every = list(of_route(mount, route, ids))
    if route.method == "DELETE":  # what the others ask about stays
        every = [one for one in every if one.shown.startswith(("<", "?"))]
    for asked in random.Random(seed).sample(every, min(most, len(every))):
        got = client.ask(asked, timed)
        assert got.status not in FAULTS, f"{asked}: {got.status} {got.body[:300]!r}"
        for _ in range(3):
            if max(got.loop_s, got.store_s) < CPU_MOST_S:
                break
            got = client.ask(asked, timed)
        assert got.loop_s < CPU_MOST_S, f"{asked}: {got.loop_s * 1000:.0f} ms of the loop's thread"
        assert got.store_s < CPU_MOST_S, f"{asked}: {got.store_s * 1000:.0f} ms of the store's thread"


@pytest.mark.covers("S075")
@also_timed
def test_no_hostile_request_of_any_route_is_a_fault_or_slow(target, timed):
    for mount, route in ROUTES:
        _try(target, mount, route, QUICK, timed)


@pytest.mark.parametrize(
    ("mount", "timed"),
    [
        pytest.param(
            "/image/v2", False, id="/image/v2-untimed", marks=pytest.mark.full
        ),  # Counting calls is too slow for all routes.
        *(  # /v2 asks the store what /v2.1 does
            pytest.param(one, True, id=f"{one}-timed", marks=[pytest.mark.timing, *[pytest.mark.once] * (one == "/v2")])
            for one in sorted(dict(ROUTES))
        ),
    ],
)
def test_many_hostile_requests_of_every_route(target, mount, timed):
    assert mount in dict(ROUTES)
    for where, route in ROUTES:
        if where == mount:
            _try(target, mount, route, WHOLE // 4 if mount in ALIKE else WHOLE, timed)
