"""Makes a fixture: the state that nova0 of this commit leaves behind, for later ones to go on with.

    .venv-test/bin/python -m tests.upgrade.make

A cloud of two machines is used through its API and killed in the middle of work. What it then has on disk goes into
tests/upgrade/DATE-COMMIT.tar.xz, with what the API had told of it.
"""

from __future__ import annotations

import datetime
import sqlite3
import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path
from typing import Any

from nova0.controller.db.base_table import declared
from tests.faults.processes import until
from tests.upgrade import fixture
from tests.upgrade.cloud import MACHINES, Api, Cloud

PASSWORD = "a password of tests"
BYTES = b"an image of a few words\n" * 100
FOR_EVER = "start:100000,remove:100000"  # seconds that hosts take for what is under way at the end
# what nothing in nova0 writes yet, so that its table has a row to migrate, too
BY_HAND = (
    """INSERT INTO outbox (event_type, payload, created_at) VALUES ('test', '{"a": 1}', 1.5)""",
    "INSERT INTO debt (host, method, arguments, created_at) VALUES ('away', 'delete', '[]', 1.5)",
)


def main() -> int:
    if changed := _git("status", "--porcelain", "--untracked-files=no", ":/nova0", ":/agents"):
        print(f"commit these first, for a fixture is named after its commit:\n{changed}", file=sys.stderr)
        return 1
    into = fixture.FOLDER / f"{datetime.date.today()}-{_git('rev-parse', '--short=10', 'HEAD')}.tar.xz"
    with tempfile.TemporaryDirectory(prefix="nova0-fixture-") as folder:
        cloud = Cloud(Path(folder))
        try:
            told = use(cloud)
        finally:
            cloud.kill()
        fixture.pack(cloud.home, told, into)
    size = into.stat().st_size
    if size > fixture.MOST_BYTES:
        into.unlink()
        print(f"not kept: {size} bytes, and it may have {fixture.MOST_BYTES}", file=sys.stderr)
        return 1
    print(f"{into}: {size} bytes")
    return 0


def use(cloud: Cloud) -> dict[str, Any]:
    """Make some of everything, then begin what will not end. Returns what shall be found again."""
    cloud.up(NOVA0_FAKE__FETCH_IMAGES="true")
    token = cloud.nova0("lab1", "token").split()[-1]
    cloud.nova0("lab2", "join", "--fake", "--daemon", "--host", "lab2", given=token, NOVA0_FAKE__FETCH_IMAGES="true")
    cloud.wait_for_hosts()
    admin, demo = cloud.user("admin"), cloud.user("demo")
    told = {"credential": identity(admin, demo), "password": PASSWORD, "image": image(admin, demo)}
    port = networks(admin, demo)
    servers(cloud, demo, told["image"], port)
    hosts(admin)
    operations(cloud, admin, demo)
    told["api"] = cloud.told()

    past = cloud.boot(demo, "past")
    demo("DELETE", f"/v2.1/servers/{past}")
    cloud.gone(demo, past)
    cloud.down()
    cloud.nova0("lab1", "manage", "db", "purge", "--days", "0", "--yes")
    for statement in BY_HAND:
        in_store(cloud, statement)
    cloud.up()
    going, deleted = cloud.boot(demo, "going"), cloud.boot(demo, "deleted")
    demo("DELETE", f"/v2.1/servers/{deleted}")
    cloud.gone(demo, deleted)
    cloud.down()
    cloud.up(NOVA0_FAKE__DELAYS=FOR_EVER)
    demo("DELETE", f"/v2.1/servers/{going}")
    coming = cloud.boot(demo, "coming", wait=False)
    until(lambda: _remembered(cloud, f"{coming}.json", '"leased":true'), 30, "a host has begun to start a server")
    until(lambda: _remembered(cloud, "tombstones", going), 30, "a host has begun to delete a server")
    if empty := empty_tables(cloud):
        raise SystemExit(f"these tables have no row, so no test would migrate one: {', '.join(empty)}")
    return {**told, "coming": coming, "going": going}


def identity(admin: Api, demo: Api) -> dict[str, str]:
    """A project with a user who has a role there, a token that was taken back, an application credential."""
    project = admin("POST", "/identity/v3/projects", {"project": {"name": "audit", "tags": ["old"]}})["project"]
    user = {"name": "auditor", "password": PASSWORD, "email": "auditor@example.com"}
    user = admin("POST", "/identity/v3/users", {"user": user})["user"]
    role = admin("GET", "/identity/v3/roles?name=reader")["roles"][0]
    admin("PUT", f"/identity/v3/projects/{project['id']}/users/{user['id']}/roles/{role['id']}")
    taken_back = Api.by_password(admin.url, "auditor", PASSWORD, "audit").token
    admin("DELETE", "/identity/v3/auth/tokens", headers={"X-Subject-Token": taken_back})
    admin("PUT", f"/v2.1/os-quota-sets/{demo.ids['project']}", {"quota_set": {"instances": 17, "cores": 33}})
    admin("PUT", f"/network/v2.0/quotas/{demo.ids['project']}", {"quota": {"network": 7}})
    wanted = {"application_credential": {"name": "robot", "description": "of tests"}}
    made = demo("POST", "/identity/v3/users/{user}/application_credentials", wanted)["application_credential"]
    return {"id": made["id"], "secret": made["secret"]}


def image(admin: Api, demo: Api) -> str:
    """With bytes, and shown to another project."""
    body = {"name": "words", "disk_format": "raw", "container_format": "bare", "visibility": "shared", "os": "none"}
    made = demo("POST", "/image/v2/images", {**body, "tags": ["old"]})["id"]
    demo("PUT", f"/image/v2/images/{made}/file", data=BYTES, headers={"Content-Type": "application/octet-stream"})
    demo("POST", f"/image/v2/images/{made}/members", {"member": admin.ids["project"]})
    return str(made)


def networks(admin: Api, demo: Api) -> str:
    """A network with a subnet, a group with rules, and a port of its own address, whose id is returned."""
    network = demo("POST", "/network/v2.0/networks", {"network": {"name": "back"}})["network"]["id"]
    demo("PUT", f"/network/v2.0/networks/{network}/tags", {"tags": ["old"]})
    subnet = {"name": "back-v4", "network_id": network, "ip_version": 4, "cidr": "10.99.0.0/24"}
    subnet = demo("POST", "/network/v2.0/subnets", {"subnet": subnet})["subnet"]["id"]
    group = demo("POST", "/network/v2.0/security-groups", {"security_group": {"name": "web"}})["security_group"]["id"]
    rule = {"security_group_id": group, "direction": "ingress", "protocol": "tcp", "port_range_min": 80}
    for remote in ({"remote_ip_prefix": "192.0.2.0/24"}, {"remote_group_id": group}):
        body = {"security_group_rule": {**rule, "port_range_max": 81, **remote}}
        demo("POST", "/network/v2.0/security-group-rules", body)
    address = {"subnet_id": subnet, "ip_address": "10.99.0.42"}
    port = {"name": "given", "network_id": network, "fixed_ips": [address], "security_groups": [group]}
    return str(demo("POST", "/network/v2.0/ports", {"port": port})["port"]["id"])


def servers(cloud: Cloud, demo: Api, image: str, port: str) -> None:
    """Servers in every state that lasts."""
    group = {"server_group": {"name": "apart", "policy": "anti-affinity"}}
    group = demo("POST", "/v2.1/os-server-groups", group)["server_group"]["id"]
    whole = {
        "networks": [{"port": port}],
        "imageRef": image,
        "metadata": {"role": "front"},
        "user_data": "IyEvYmluL3NoCg==",
        "config_drive": True,
        "key_name": "nova0",
        "description": "with all that can be said of one",
        "tags": ["old"],
    }
    cloud.boot(demo, "runs", hints={"group": group}, **whole)
    cloud.boot(demo, "runs-too", hints={"group": group})
    for name, action, status in (("off", "os-stop", "SHUTOFF"), ("paused", "pause", "PAUSED")):
        server = cloud.boot(demo, name)
        demo("POST", f"/v2.1/servers/{server}/action", {action: None})
        cloud.rested(demo, server, status)
        demo("POST", f"/v2.1/servers/{server}/action", {"lock": {"locked_reason": "of tests"}})
    cloud.boot(demo, "broken", status="ERROR", metadata={"nova0:fail": "start"})


def hosts(admin: Api) -> None:
    """An aggregate with a host, and a host that takes no new servers."""
    aggregate = admin("POST", "/v2.1/os-aggregates", {"aggregate": {"name": "fast"}})["aggregate"]["id"]
    admin("POST", f"/v2.1/os-aggregates/{aggregate}/action", {"add_host": {"host": "lab2"}})
    admin("POST", f"/v2.1/os-aggregates/{aggregate}/action", {"set_metadata": {"metadata": {"disk": "nvme"}}})


def operations(cloud: Cloud, admin: Api, demo: Api) -> None:
    """A move that was confirmed, and a plan of backups that no server has the tag of."""
    [server] = [one["id"] for one in demo("GET", "/v2.1/servers")["servers"] if one["name"] == "off"]
    for action, status in (("migrate", "VERIFY_RESIZE"), ("confirmResize", "SHUTOFF")):
        admin("POST", f"/v2.1/servers/{server}/action", {action: None})
        cloud.rested(demo, server, status)
    demo("POST", "/nova0/v1/backup-plans", {"backup_plan": {"tag": "nightly", "period": "daily", "rotation": 2}})


def in_store(cloud: Cloud, question: str) -> list[Any]:
    """Ask the controller's store, or change it, behind its back."""
    with closing(sqlite3.connect(cloud.home / "lab1/store.sqlite", isolation_level=None)) as store:
        return store.execute(question).fetchall()


def empty_tables(cloud: Cloud) -> list[str]:
    tables = [table._meta.table_name for table in declared()]
    return [name for name in tables if not in_store(cloud, f'SELECT 1 FROM "{name}" LIMIT 1')]


def _remembered(cloud: Cloud, name: str, words: str) -> bool:
    """Whether a host's record of that name has these words."""
    files = [cloud.home / machine / "instances-records" / name for machine in MACHINES]
    return any(file.exists() and words in file.read_text() for file in files)


def _git(*words: str) -> str:
    done = subprocess.run(["git", *words], cwd=fixture.FOLDER, capture_output=True, text=True, check=True)
    return done.stdout.strip()


if __name__ == "__main__":
    sys.exit(main())
