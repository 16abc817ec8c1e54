"""Makes a fixture: the state that nova0 of this commit leaves behind, for later ones to go on with.

    .venv-test/bin/python -m tests.upgrade.make

A cloud of two machines is used through its API and killed in the middle of work. What it then has on disk goes into
tests/upgrade/DATE-COMMIT.tar.xz, with what the API had told of it.
"""

from __future__ import annotations

import datetime
import json
import sqlite3
import subprocess
import sys
import tempfile
import uuid
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

from nova0.controller.db.base_table import declared
from tests.aws.clouds import Account
from tests.upgrade import added_in_0_4, fixture, optional_services
from tests.upgrade.cloud import MACHINES, Api, Cloud
from tests.waiting import wait_until

PASSWORD = "a password of tests"
BYTES = b"an image of a few words\n" * 100
IMAGE = {"name": "words", "disk_format": "raw", "container_format": "bare", "visibility": "shared", "os": "none"}
FOR_EVER = "start:100000,remove:100000"  # seconds that hosts take for what is under way at the end
# The scenario leaves these tables empty, and every table needs a row that a test can migrate.
BY_HAND = (
    """INSERT INTO outbox (event_type, payload, created_at) VALUES ('test', '{"a": 1}', 1.5)""",
    "INSERT INTO image_removal (image_id, store) VALUES ('00000000-0000-4000-8000-000000000000', 'away')",
    "INSERT INTO shelved_firmware (instance_uuid, state) VALUES ('00000000-0000-4000-8000-000000000000', '{}')",
    "INSERT INTO kept_copy (instance_uuid, host) VALUES ('00000000-0000-4000-8000-000000000000', 'away')",
    "INSERT INTO debt (host, method, arguments, created_at) VALUES ('away', 'delete', '[]', 1.5)",
    "INSERT INTO parent_request (server_id, generation, created_at) VALUES ('withdrawn', 1, 4e9)",
    "INSERT INTO cell (name, cloud_id, url, tls_name, certificates, uses_system_trust, sealed_secret, is_enabled, "
    "weight_offset, error, changed_at, reported_sites, created_at) "
    "VALUES ('away', 'away', 'https://127.0.0.1:9', 'away', '', 0, '', 0, 0, 'it is unreachable', 1.5, '[]', 1.5)",
    "INSERT INTO cell_copy (cell, kind, id, project_id, version) VALUES ('away', 'project', 'gone', 'gone', '')",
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
    cloud.nova0("lab2", "join", "--fake", "--daemon", "--host", "lab2", stdin=token, NOVA0_FAKE__FETCH_IMAGES="true")
    cloud.wait_for_hosts()
    admin, demo = cloud.user("admin"), cloud.user("demo")
    told = {"credential": identity(admin, demo), "password": PASSWORD, "image": image(admin, demo)}
    port = networks(admin, demo)
    servers(cloud, demo, told["image"], port)
    hosts(admin)
    operations(cloud, admin, demo)
    more_identity(admin, demo)
    routing(admin, demo, port)
    placement(admin, demo)
    volumes(admin, demo)
    told["aws"] = aws(cloud, demo)
    told["optional"] = optional_services.store(cloud, told["aws"])
    told["api"] = cloud.told()
    told["0.4"] = added_in_0_4.store(cloud)

    past = cloud.boot(demo, "past")
    demo("DELETE", f"/v2.1/servers/{past}")
    cloud.gone(demo, past)
    cloud.down()
    cloud.nova0("lab1", "manage", "db", "purge", "--days", "0", "--yes")
    for statement in BY_HAND:
        in_store(cloud, statement)
    cloud.up(NOVA0_SERVER_METRICS_INTERVAL="0")  # Further samples would change the recorded averages.
    going, deleted = cloud.boot(demo, "going"), cloud.boot(demo, "deleted")
    demo("DELETE", f"/v2.1/servers/{deleted}")
    cloud.gone(demo, deleted)
    cloud.down()
    cloud.up(NOVA0_FAKE__DELAYS=FOR_EVER)
    demo("DELETE", f"/v2.1/servers/{going}")
    coming = cloud.boot(demo, "coming", wait=False)
    wait_until(
        lambda: _remembered(cloud, f"{coming}.json", '"leased":true'),
        "a host has begun to start a server",
        timeout_s=90,
    )
    wait_until(lambda: _remembered(cloud, "tombstones", going), "a host has begun to delete a server", timeout_s=90)
    cloud.kill()  # a running controller settles such a debt at once
    in_store(
        cloud,
        "INSERT INTO debt (host, topic, method, subject, arguments, created_at) "
        "SELECT '', 'volume', 'set_exports', volume_id, '[]', 1.5 FROM volume_export",
    )
    in_store(cloud, "INSERT INTO lan_name VALUES ('gone', 'old', 'old', '[]', '[]', TRUE)")
    if empty := empty_tables(cloud):
        raise SystemExit(f"these tables have no row, so no test would migrate one: {', '.join(empty)}")
    return {**told, "coming": coming, "going": going}


def aws(cloud: Cloud, demo: Api) -> dict[str, str]:
    """Store an encrypted object, an unfinished upload, an EC2 tag and a certificate. Return the key and the upload."""
    keys = json.loads(cloud.nova0("lab1", "aws", "env", "--json"))
    found = {"access": keys["AWS_ACCESS_KEY_ID"], "secret": keys["AWS_SECRET_ACCESS_KEY"]}
    account = Account(cloud.url, found["access"], found["secret"], None)
    account.s3.create_bucket(Bucket="files")
    account.s3.put_object(Bucket="files", Key="words", Body=BYTES, ServerSideEncryption="AES256")
    found["upload"] = account.s3.create_multipart_upload(Bucket="files", Key="later")["UploadId"]
    account.s3.upload_part(Bucket="files", Key="later", UploadId=found["upload"], PartNumber=1, Body=BYTES)
    account.ec2.create_tags(Resources=[account.ec2.describe_vpcs()["Vpcs"][0]["VpcId"]], Tags=[{"Key": "old"}])
    demo("POST", "/nova0/v1/certificates", {})
    return found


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


def shared_image(admin: Api, demo: Api) -> str:
    """Upload an image, share it with another project, and return its ID."""
    made = demo("POST", "/image/v2/images", {**IMAGE, "tags": ["old"]})["id"]
    demo("PUT", f"/image/v2/images/{made}/file", data=BYTES, headers={"Content-Type": "application/octet-stream"})
    demo("POST", f"/image/v2/images/{made}/members", {"member": admin.ids["project"]})
    return str(made)


def image(admin: Api, demo: Api) -> str:
    """Create a shared image, an imported image and a metadata namespace. Return the ID of the shared image."""
    made = shared_image(admin, demo)
    staged = demo("POST", "/image/v2/images", {**IMAGE, "name": "staged"})["id"]
    demo("PUT", f"/image/v2/images/{staged}/stage", data=BYTES, headers={"Content-Type": "application/octet-stream"})
    demo("POST", f"/image/v2/images/{staged}/import", {"method": {"name": "glance-direct"}})
    admin("POST", "/image/v2/metadefs/namespaces", {"namespace": "Lab::Old"})
    return made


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


def more_identity(admin: Api, demo: Api) -> None:
    """A group, a role that implies another, delegations, a service of one's own with a limit, a user's quota."""

    def make(kind: str, who: Api = admin, under: str = "", **values: Any) -> str:
        return str(who("POST", f"/identity/v3/{under}{kind}s", {kind: values})[kind]["id"])

    user, project = demo.ids["user"], demo.ids["project"]
    admin("PUT", f"/identity/v3/groups/{make('group', name='class')}/users/{user}")
    admin("PUT", f"/identity/v3/roles/{make('role', name='tutor')}/implies/{make('role', name='pupil')}")
    rules = [{"service": "compute", "method": "GET", "path": "/v2.1/servers"}]
    make("application_credential", demo, "users/{user}/", name="narrow", access_rules=rules)
    make("credential", type="cert", blob="old", user_id=user)
    trust = {"trustor_user_id": user, "trustee_user_id": admin.ids["user"], "impersonation": False}
    make("trust", demo, "OS-TRUST/", project_id=project, roles=[{"name": "member"}], **trust)
    region, service = make("region", id="annex"), make("service", type="dns", name="names")
    make("endpoint", service_id=service, region_id=region, interface="public", url="http://192.0.2.1")
    limits = [{"service_id": service, "resource_name": "zones", "default_limit": 3}]
    admin("POST", "/identity/v3/registered_limits", {"registered_limits": limits})
    admin("PUT", f"/v2.1/os-quota-sets/{project}?user_id={user}", {"quota_set": {"instances": 16}})


def routing(admin: Api, demo: Api, port_id: str) -> None:
    """That port behind a router and reached in every way; and one of each other thing that networks have."""

    def make(who: Api, path: str, kind: str, **values: Any) -> str:
        return str(who("POST", f"/network/v2.0/{path}", {kind: values})[kind]["id"])

    port = demo("GET", f"/network/v2.0/ports/{port_id}")["port"]
    [fixed], network = port["fixed_ips"], port["network_id"]
    public = make(admin, "networks", "network", name="public", **{"router:external": True})
    make(admin, "subnets", "subnet", network_id=public, ip_version=4, cidr="192.0.2.0/24")
    router = make(demo, "routers", "router", name="out", external_gateway_info={"network_id": public})
    demo("PUT", f"/network/v2.0/routers/{router}/add_router_interface", {"subnet_id": fixed["subnet_id"]})
    make(demo, "floatingips", "floatingip", floating_network_id=public, port_id=port_id)
    shared = make(demo, "floatingips", "floatingip", floating_network_id=public)
    other = make(demo, "ports", "port", network_id=network, fixed_ips=[{"ip_address": "10.99.0.43"}])
    inside = {"internal_port_id": other, "internal_ip_address": "10.99.0.43", "internal_port": 80}
    make(demo, f"floatingips/{shared}/port_forwardings", "port_forwarding", protocol="tcp", external_port=80, **inside)
    make(demo, "subnetpools", "subnetpool", name="pool", prefixes=["10.64.0.0/16"])
    make(demo, "address-groups", "address_group", name="office", addresses=["198.51.100.0/24"])
    make(admin, "qos/policies", "policy", name="slow")
    agent = admin("GET", "/network/v2.0/agents")["agents"][0]["id"]
    admin("PUT", f"/network/v2.0/agents/{agent}", {"agent": {"description": "old"}})
    vpn = demo("POST", "/nova0/v1/vpns", {"vpn": {"network_id": network}})["vpn"]["id"]
    demo("POST", f"/nova0/v1/vpns/{vpn}/clients", {"client": {"name": "laptop", "public_key": "A" * 43 + "="}})
    console = {"remote_console": {"protocol": "serial", "type": "serial"}}
    demo("POST", f"/v2.1/servers/{port['device_id']}/remote-consoles", console)
    demo("POST", "/nova0/v1/exposed-ports", {"exposed_port": {"server_id": port["device_id"], "port": 80}})


def placement(admin: Api, demo: Api) -> None:
    """A provider that is no host, of which something is taken."""
    ask = partial(admin, headers={"OpenStack-API-Version": "placement 1.28"})
    ask("PUT", "/placement/resource_classes/CUSTOM_SEAT")
    provider = ask("POST", "/placement/resource_providers", {"name": "room"})["uuid"]
    seats = {"resource_provider_generation": 0, "inventories": {"CUSTOM_SEAT": {"total": 30}}}
    ask("PUT", f"/placement/resource_providers/{provider}/inventories", seats)
    owner = {"project_id": demo.ids["project"], "user_id": demo.ids["user"], "consumer_generation": None}
    taken = {"allocations": {provider: {"resources": {"CUSTOM_SEAT": 1}}}}
    ask("PUT", f"/placement/allocations/{uuid.uuid4()}", owner | taken)


def volumes(admin: Api, demo: Api) -> None:
    """One that a server has, one that is on offer to another project, one that failed, and what admins say of them."""
    newest = {"OpenStack-API-Version": "volume 3.71"}
    manage, ask = partial(admin, headers=newest), partial(demo, headers=newest)

    def reaches(kind: str, id: str, status: str) -> None:
        wait_until(
            lambda: ask("GET", f"/volume/v3/{kind}s/{id}")[kind]["status"] == status,
            f"a {kind} is {status}",
            timeout_s=90,
        )

    def make(kind: str, status: str = "available", **values: Any) -> str:
        id = str(ask("POST", f"/volume/v3/{kind}s", {kind: values})[kind]["id"])
        reaches(kind, id, status)
        return id

    manage("POST", "/volume/v3/types", {"volume_type": {"name": "none", "extra_specs": {"volume_backend_name": "x"}}})
    manage("PUT", "/volume/v3/default-types/{project}", {"default_type": {"volume_type": "__DEFAULT__"}})
    manage("POST", "/volume/v3/qos-specs", {"qos_specs": {"name": "slow", "consumer": "front-end"}})
    make("volume", "error", size=1, volume_type="none")
    luks = manage("POST", "/volume/v3/types", {"volume_type": {"name": "luks"}})["volume_type"]["id"]
    how = {"provider": "luks", "control_location": "front-end"}
    manage("POST", f"/volume/v3/types/{luks}/encryption", {"encryption": how})
    used, offered = make("volume", size=1, name="used"), make("volume", size=2, name="offered", volume_type="luks")
    make("snapshot", volume_id=used)
    make("backup", volume_id=used)
    ask("DELETE", f"/volume/v3/backups/{make('backup', volume_id=used, incremental=True)}")  # its usage stays
    ask("POST", "/volume/v3/volume-transfers", {"transfer": {"volume_id": offered}})
    [server] = [one["id"] for one in demo("GET", "/v2.1/servers")["servers"] if one["name"] == "runs-too"]
    demo("POST", f"/v2.1/servers/{server}/os-volume_attachments", {"volumeAttachment": {"volumeId": used}})
    reaches("volume", used, "in-use")
    service = manage("GET", "/volume/v3/os-services?binary=cinder-volume")["services"][0]
    manage("PUT", "/volume/v3/os-services/disable", {"host": service["host"], "binary": "cinder-volume"})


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
