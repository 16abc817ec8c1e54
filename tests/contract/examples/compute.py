import json
from contextlib import contextmanager

from tests.contract.example import Rest, unique
from tests.contract.examples.core import reporting
from tests.waiting import wait_until


class Server(Rest):
    def is_serving(self, lab, id):
        return self.read(lab.admin, id)["status"] == "ACTIVE"


def server(tenant):
    tenant.need("subnets")
    return {
        "name": unique(),
        "imageRef": tenant.need("images"),
        "flavorRef": "42",
        "networks": [{"uuid": tenant.need("networks")}],
    }


def terminate(ec2, id):
    ids = [one["Instances"][0]["InstanceId"] for one in ec2.describe_instances()["Reservations"]]
    ec2.terminate_instances(InstanceIds=ids, DryRun=True)


@contextmanager
def full_pool(lab):
    with reporting(lab, lambda state: state["pools"][0].update(free_gb=1)):
        yield "is nearly full"


@contextmanager
def failed_server(lab):
    server = (tenant := lab.tenant()).need("servers")
    with reporting(lab, lambda state: state.update(exits={server: {"failure": "its kernel panicked"}})):
        yield "has failed: its kernel panicked"
    tenant.call("DELETE", f"/v2.1/servers/{server}")


def backup_plan(tenant):
    tenant.call("POST", "/nova0/v1/backup-plans", {"backup_plan": {"tag": "saved", "period": "daily", "rotation": 1}})
    return lambda: tenant.call("GET", "/nova0/v1/backup-plans")


def server_snapshot(tenant):
    server = tenant.need("servers")
    path = f"/nova0/v1/servers/{server}/snapshots"
    tenant.call("POST", path, {"snapshot": {"name": "one"}})
    wait_until(lambda: not tenant.call("GET", f"/v2.1/servers/{server}")["server"]["OS-EXT-STS:task_state"])
    return lambda: tenant.call("GET", path)


def share(tenant):
    body = {"name": "media", "source": "/srv/media", "host": "lab2", "project_id": tenant.project_id}
    tenant.lab.admin.call("POST", "/nova0/v1/shares", {"share": body})
    return lambda: tenant.call("GET", "/nova0/v1/shares")


@contextmanager
def failed_plan(lab):
    """Record a refusal as the periodic task does, which tests/faults/test_alerts.py verifies."""
    server, body = (tenant := lab.tenant()).need("servers"), {"period": "daily", "rotation": 1}
    made = tenant.call("POST", "/nova0/v1/backup-plans", {"backup_plan": body | {"server_id": server}})
    id = made["backup_plan"]["id"]
    runs = {server: {"at": 1e12, "time": 1e9, "error": "the quota is exceeded"}}
    lab.sql("UPDATE backup_plan SET runs = ? WHERE id = ?", json.dumps(runs), id)
    yield "failed: the quota is exceeded"
    tenant.call("DELETE", f"/nova0/v1/backup-plans/{id}")


def allocation_ratio(tenant):
    call = tenant.lab.admin.call
    call("PUT", "/nova0/v1/allocation-ratios/lab2", {"cpu": 16})
    return lambda: [
        one["cpu"]["ratio"]
        for one in call("GET", "/nova0/v1/allocation-ratios")["allocation_ratios"]
        if one["host"] == "lab2"
    ]


EXAMPLES = {
    "servers": Server("/v2.1/servers", "server", server, ready="ACTIVE", dry_run=terminate),
    "server groups": Rest(
        "/v2.1/os-server-groups", "server_group", lambda tenant: {"name": "g", "policy": "affinity"}, change=None
    ),
    "profiles": Rest(
        "/nova0/v1/profiles", "profile", lambda tenant: {"name": unique(), "options": {"memory": "1G"}}, change=None
    ),
}
SETTINGS = {"backup plan": backup_plan, "server snapshot": server_snapshot, "share": share, "ratio": allocation_ratio}
FAULTS = {"backup_plans": failed_plan, "disk_space": full_pool, "servers": failed_server}
