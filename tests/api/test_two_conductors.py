"""Two conductors as processes on one store, each with an API worker, asked for servers at the same time."""

from __future__ import annotations

from collections import Counter
from contextlib import closing

import gevent
import pytest
from served import PASSWORD, Http, image_row, login

from nova0.controller.compute.flavors import seed_flavors
from nova0.controller.identity.bootstrap import bootstrap
from nova0.controller.quota import limits
from tests import stores
from tests.unit.conductor.test_many_conductors import conductors

pytestmark = pytest.mark.postgresql

HOSTS, CLIENTS, EACH = [f"lab{number}" for number in range(7)], 10, 30


@pytest.mark.covers("S160", "S214", "S086")
@pytest.mark.full
def test_300_boots_have_exact_claims_and_spread_within_one(tmp_path):
    file = tmp_path / "store.sqlite"
    with closing(stores.open_store(file)) as store:
        bootstrap(store, PASSWORD)
        store.write(seed_flavors)
        store.write(lambda: limits.set_limits(limits.CLASS, {"instances": -1, "cores": -1, "ram": -1}))
        image = store.write(lambda: image_row("blank"))
    body, made = {"server": {"name": "s", "imageRef": image, "flavorRef": "42", "networks": "none"}}, []

    def client(http):
        for _ in range(EACH):
            answer = http.post("/v2.1/servers", body, version="2.37")
            assert answer.status_code == 202, answer.text
            made.append(answer.json()["server"]["id"])

    def clients(urls):
        token = Http(urls[0]).post("/identity/v3/auth/tokens", login("demo", "demo")).headers["X-Subject-Token"]
        gevent.joinall([gevent.spawn(client, Http(urls[n % 2], token)) for n in range(CLIENTS)], raise_error=True)

    guests = [here for here, _ in conductors(file, 2, HOSTS, clients)]
    where = stores.location(file)
    placed = sorted(stores.sql(where, "SELECT uuid, host FROM instance WHERE vm_state = 'active'"))
    assert [uuid for uuid, _ in placed] == sorted(made)
    assert placed == sorted(stores.sql(where, "SELECT instance_uuid, host FROM claim"))
    assert placed == sorted((uuid, host) for hosts in guests for host, here in hosts.items() for uuid in here)
    spread = Counter(host for _, host in placed)
    sums = set(stores.sql(where, "SELECT host, servers, vcpus_used FROM host"))
    assert sums == {(host, count, count) for host, count in spread.items()}
    shares = [sum(map(len, hosts.values())) for hosts in guests]
    print(f"\nservers a host: {sorted(spread.values())}; a conductor: {shares}")
    assert max(spread.values()) - min(spread.values()) <= 1 and min(shares) > 10
