"""A drain and a purge finish after the controller process was killed in the middle of them."""

import pytest

from tests.faults.processes import Cloud
from tests.waiting import wait_until


@pytest.fixture
def cloud(tmp_path):
    made = Cloud(tmp_path, hosts=2).start()
    yield made
    made.stop()


def run_with_crash(cloud, kind, body, crash_at):
    cloud.controller.end()
    cloud.controller.start(crash_at=crash_at)
    wait_until(lambda: len(cloud.up()) == 2)
    url = f"{cloud.url}/nova0/v1/operations"
    id = cloud.session.post(f"{url}/{kind}", json=body).json()["operation"]["id"]
    wait_until(cloud.controller.died)
    assert kind in [row[0] for row in cloud.unfinished()]
    cloud.controller.start()
    wait_until(lambda: not cloud.unfinished(), cloud.unfinished, timeout_s=120)
    operation = cloud.session.get(f"{url}/{id}").json()["operation"]
    assert operation["status"] == "done", operation


@pytest.mark.parametrize("crash_at", ["drain.move.committed", "live_migrate.finish.committed"])
def test_a_drain_finishes_after_a_restart(cloud, crash_at):
    servers = sorted(cloud.boot() for _ in range(4))
    cloud.check()
    emptier, fuller = sorted(cloud.guests(), key=lambda host: len(cloud.guests()[host]))
    run_with_crash(cloud, "drain", {"host": fuller}, crash_at)
    wait_until(lambda: cloud.guests() == {fuller: [], emptier: servers}, cloud.guests)
    assert {one["status"] for one in cloud.check().values()} == {"ACTIVE"}


def test_a_purge_finishes_after_a_restart(cloud):
    for _ in range(4):
        cloud.boot()
    cloud.check()
    identity = {"methods": ["token"], "token": {"id": cloud.session.headers["X-Auth-Token"]}}
    scope = {"project": {"name": "demo", "domain": {"id": "default"}}}
    answer = cloud.session.post(
        f"{cloud.url}/identity/v3/auth/tokens", json={"auth": {"identity": identity, "scope": scope}}
    )
    cloud.session.headers["X-Auth-Token"] = answer.headers["X-Subject-Token"]
    run_with_crash(cloud, "purge", {"project_id": cloud.project}, "delete.unhost.done")
    wait_until(lambda: cloud.guests() == {"lab1": [], "lab2": []}, cloud.guests)
    assert cloud.claims() == cloud.addresses() == []
    for path in (f"identity/v3/projects/{cloud.project}", f"image/v2/images/{cloud.image}"):
        assert cloud.session.get(f"{cloud.url}/{path}").status_code == 404
