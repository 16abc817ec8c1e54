"""The activity log has each change and each unattended run once, with its actor and its real result."""

import re
import time
from pathlib import Path

import boto3
import pytest
from compute_cloud import FAILS, HOST
from network_requests import make_network

from nova0.alerting import tracker
from nova0.config import CONF
from nova0.controller.alerts.monitor import Monitor
from nova0.controller.api import activity
from nova0.controller.api.resource import route
from nova0.controller.auth.expiry import EXPIRES_AT, written
from nova0.controller.context import RequestContext
from nova0.controller.db.activity import recording, retention
from nova0.controller.db.activity.table import ActivityRow
from nova0.controller.db.identity_tables import RegionRow
from nova0.controller.db.network_tables import NetworkRow
from nova0.controller.health import issues, machines
from nova0.controller.network.service import networks
from nova0.system.tasks import note_failure
from tests import writer_time
from tests.waiting import wait_until


def listed(http, **query):
    answer = http.get("/nova0/v1/activity", params=query)
    assert answer.ok, answer.text
    return answer.json()["activity"]


def since(http, marker, keys=("action", "subject", "actor", "result")):
    return [tuple(one[key] for key in keys) for one in reversed(listed(http)) if one["id"] > marker]


def newest(cloud):
    return listed(cloud.admin, limit=1)[0]["id"]


def test_an_operation_has_its_actor_and_its_real_outcome(cloud, compute):
    assert ("host.join", HOST, "", "done") in since(cloud.admin, 0)
    start, server = newest(cloud), compute.boot("web")
    with compute.held("shut_down") as asked:
        request_id = compute.act(server, "os-stop", http=cloud.admin).headers["X-OpenStack-Request-Id"]
        assert asked.wait(30)
        [running] = listed(cloud.demo, running="true")
        assert (running["request_id"], running["finished_at"]) == (request_id, None)
    compute.wait(server, "SHUTOFF")
    compute.act(server, "lock")
    compute.wait(compute.boot("broken", wait=False, **FAILS), "ERROR")
    expected = [("server.boot", "web", "demo", "done"), ("server.stop", "web", "admin", "done")]
    expected += [("server.lock", "web", "demo", "done"), ("server.boot", "broken", "demo", "failed")]
    assert since(cloud.admin, start) == expected
    assert since(cloud.demo, start, ["actor"]) == [("demo",), ("",), ("demo",), ("demo",)]
    assert [one["action"] for one in listed(cloud.demo, request_id=request_id, subject_id=server)] == ["server.stop"]
    assert HOST in listed(cloud.admin)[0]["detail"] and listed(cloud.demo)[0]["detail"]
    assert HOST not in str(listed(cloud.demo))


def test_a_change_needs_no_second_commit_and_a_refusal_or_a_read_none(cloud, compute):
    reader, stranger = cloud.reader, cloud.stranger
    start, mark = newest(cloud), cloud.store.commit_mark()
    path = f"/network/v2.0/networks/{make_network(cloud.demo, 'blue')['id']}"
    assert cloud.store.commit_mark() == mark + 1
    assert cloud.demo.put(path, {"network": {"name": "green"}}).ok
    mark = cloud.store.commit_mark()
    assert (reader.delete(path).status_code, stranger.delete(path).status_code) == (403, 404)
    assert cloud.demo.post("/nova0/v1/env-files/preview", {"env_file": "QT0x"}).ok
    assert cloud.store.commit_mark() == mark
    assert cloud.demo.delete(path).ok
    changes = [("create", "blue"), ("update", "green"), ("delete", "green")]
    assert since(reader, start) == [(f"network.{verb}", name, "demo", "done") for verb, name in changes]
    assert listed(stranger) == []


@pytest.mark.parametrize("outage", ["", "the disk is full"])
def test_a_failure_after_a_commit_corrects_the_result_without_quoting_the_error(cloud, compute, monkeypatch, outage):
    def fail(caller, *arguments, **options):
        caller.store.write(lambda: NetworkRow.change({"id": compute.network_id}, description="half"))
        cloud.store.unavailable = outage  # The next commit ends this.
        raise RuntimeError("s3cret")

    monkeypatch.setattr(networks, "delete", fail)
    monkeypatch.setattr(recording, "RETRY_S", 0.01)
    start = newest(cloud)
    assert cloud.demo.delete(f"/network/v2.0/networks/{compute.network_id}").status_code == 500
    wait_until(lambda: listed(cloud.demo)[0]["result"] == "failed")
    assert since(cloud.demo, start, ["action", "result", "detail"]) == [("network.delete", "failed", "RuntimeError")]


def test_a_recorded_request_is_still_under_the_limit_of_the_writers_time(cloud, monkeypatch):
    monkeypatch.setattr(writer_time, "MAX_CPU_S", 0)
    monkeypatch.setattr(writer_time, "IMPORT_ALLOWANCE_S", 0)
    monkeypatch.setattr(writer_time, "violations", found := [])
    make_network(cloud.demo, "measured")
    assert "<function create" in found.pop()


def test_members_see_neither_administration_nor_secrets(cloud, compute):
    stranger = cloud.stranger  # Its first use creates a project and a user, which are activities too.
    admin, start = cloud.as_user("admin", "demo"), newest(cloud)
    user = admin.post("/identity/v3/users", {"user": {"name": "eve", "password": "s3cret one"}}).json()["user"]
    change = {"user": {"original_password": "s3cret one", "password": "s3cret two"}}
    assert cloud.nobody.post(f"/identity/v3/users/{user['id']}/password", change).ok
    for is_down in (True, False):
        body = {"host": HOST, "binary": "nova-compute", "forced_down": is_down}
        assert admin.put("/v2.1/os-services/force-down", body, version="2.11").ok
    theirs = make_network(stranger, "theirs")
    assert admin.delete(f"/network/v2.0/networks/{theirs['id']}").ok
    assert since(admin, start, ["action", "subject", "project"]) == [
        ("user.create", "eve", ""),
        ("user.password.create", "eve", ""),
        ("host.fence", HOST, ""),
        ("host.unfence", HOST, ""),
        ("network.create", "theirs", "elsewhere"),
        ("network.delete", "theirs", "elsewhere"),
    ]
    assert since(cloud.demo, start) == [] and "s3cret" not in str(listed(admin))
    assert since(stranger, start, ["actor_kind", "actor"]) == [("user", "stranger"), ("administrator", "")]


def test_the_aws_apis_record_resources_but_not_objects(cloud, compute):
    path = f"/identity/v3/users/{cloud.demo.user_id}/credentials/OS-EC2"
    key = cloud.demo.post(path, {"tenant_id": cloud.demo.project_id}).json()["credential"]
    session = boto3.Session(key["access"], key["secret"], region_name="us-east-1")
    ec2, s3, start = *(session.client(name, endpoint_url=cloud.url) for name in ("ec2", "s3")), newest(cloud)
    vpc_id = ec2.create_vpc(CidrBlock="10.7.0.0/16")["Vpc"]["VpcId"]
    ec2.describe_vpcs()
    ec2.delete_vpc(VpcId=vpc_id)
    s3.create_bucket(Bucket="photos")
    s3.put_object(Bucket="photos", Key="cat", Body=b"1")
    s3.put_bucket_versioning(Bucket="photos", VersioningConfiguration={"Status": "Enabled"})
    expected = [("ec2.CreateVpc", ""), ("ec2.DeleteVpc", vpc_id)]
    expected += [("bucket.create", "photos"), ("bucket.versioning.update", "photos")]
    assert since(cloud.demo, start) == [(*one, "demo", "done") for one in expected]


def test_each_prefix_of_the_recording_matches_a_task(cloud):
    sources = "".join(path.read_text() for path in Path(recording.__file__).parents[2].rglob("*.py"))
    names = re.findall(r'tasks\.run\(f?"([^"]+)"', sources)
    parts = cloud.conductor, *cloud.conductor.topic_parts
    names += [f"{cloud.conductor.topic}.{name}" for part in parts for name in type(part).timers()]
    prefixes = *recording._FOLLOWING_TASKS, *recording._CAUSES
    assert [prefix for prefix in prefixes if not any(name.startswith(prefix) for name in names)] == []


def test_unattended_runs_are_recorded_and_idle_ones_are_not(cloud, compute):
    tasks = cloud.controller.bus.tasks

    def run_all():
        cloud.controller.upkeep.once()
        for part in (cloud.conductor, *cloud.conductor.topic_parts):
            for name in type(part).timers():
                with tasks.run(f"conductor.{name}"):
                    getattr(part, name)()
        compute.rest()

    compute.boot("due", metadata={EXPIRES_AT: written(time.time() - 1)})
    plan = {"server_id": compute.boot("saved"), "period": "daily", "rotation": 1}
    assert (answer := cloud.demo.post("/nova0/v1/backup-plans", {"backup_plan": plan})).ok, answer.text
    start = newest(cloud)
    run_all()
    wait_until(lambda: not listed(cloud.admin, running="true"))
    assert sorted(since(cloud.demo, start, ["action", "subject", "actor_kind", "cause", "result"])) == [
        ("server.backup", "saved", "system", "backup-plan", "done"),
        ("server.stop", "due", "system", "expiry", "done"),
    ]
    start = newest(cloud)
    run_all()
    assert newest(cloud) == start
    with tasks.run("a new task"):
        cloud.store.write(lambda: RegionRow.create(id="new"))
        note_failure(OSError("one item was skipped"))
    assert since(cloud.admin, start, ["cause", "result", "detail"]) == [
        ("a new task", "failed", "one item was skipped")
    ]


def test_an_alert_is_recorded_when_it_begins_and_when_it_ends(cloud, compute, monkeypatch):
    found = [issues.Issue(HOST, "its disk is full", "free space", key="full")]
    monkeypatch.setattr(issues, "find", lambda services: {"hosts": found})
    monkeypatch.setattr(machines, "awaits_hosts", lambda services: False)
    for name in ("SETTLE_S", "MAX_WAIT_S"):
        monkeypatch.setattr(tracker, name, 0)
    monitor, start = Monitor(cloud.services, "ctl", cloud.controller.bus.tasks), newest(cloud)
    for _ in range(2):
        monitor.poll()
        monitor.poll()
        found.clear()
    expected = [(action, HOST, "its disk is full") for action in ("alert.begin", "alert.end")]
    assert since(cloud.admin, start, ["action", "subject", "detail"]) == expected
    assert since(cloud.demo, start) == []


def test_a_busy_project_displaces_only_its_own_records_and_old_ones_expire(cloud, compute):
    def count(**columns):
        condition = " AND ".join(f"{name} = ?" for name in columns) or "TRUE"
        return len(cloud.store.read(lambda: ActivityRow.where(condition, *columns.values())))

    busy = cloud.new_user("busy", "busy", "member")
    path = f"/network/v2.0/networks/{make_network(busy, 'n')['id']}"
    others = count() - 1
    CONF.set_override("activity_records", 100)
    try:
        for number in range(210):
            assert busy.put(path, {"network": {"name": f"n{number}"}}).ok
        assert count(project_id=busy.project_id) < 100 + retention.TRIM_EVERY
        retention.expire(cloud.store, time.time())
    finally:
        CONF.clear_override("activity_records")
    assert (count(project_id=busy.project_id), count(), listed(busy)[0]["subject"]) == (100, others + 100, "n209")
    first, second = listed(busy, limit=2)
    assert listed(busy, limit=1, marker=first["id"]) == [second]
    assert busy.get("/nova0/v1/activity?limit=0").status_code == 400
    retention.expire(cloud.store, time.time() + 91 * 86_400)
    assert count() == 0


@pytest.mark.parametrize(
    ("method", "path", "action"),
    [
        ("PUT", "/routers/<id>/add_router_interface", "router.add_router_interface"),
        ("DELETE", "/qos/policies/<id>", "policy.delete"),
        ("POST", "/os-keypairs", "keypair.create"),
        ("PUT", "/<kind>/<id>/tags", "port.tag.update"),
    ],
)
def test_a_route_needs_no_name_of_its_own(method, path, action):
    [declared] = route(method, path, needs="member")(lambda request: None).routes
    work = activity.work_of(declared, {"id": "7", "kind": "ports"}, RequestContext(request_id=""), {"nova0.path": ""})
    assert work.action == action
