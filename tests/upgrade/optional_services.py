"""Stores and verifies the part of a fixture that release 0.2.0 could not have."""

import tempfile
from pathlib import Path
from types import SimpleNamespace

from nova0.controller import tls
from tests import heat
from tests.aws.clouds import Account
from tests.slapd import Slapd, login
from tests.upgrade.cloud import lost
from tests.waiting import wait_until

LBAAS, SECRETS, DNS = "/load-balancer/v2/lbaas", "/key-manager/v1", "/dns/v2"
SSO, FEDERATION = "/identity/v3/NOVA0-SSO", "/identity/v3/OS-FEDERATION"


def store(cloud, keys):
    """Create one resource of each kind, and return what `verify` must find."""
    admin, demo = cloud.user("admin"), cloud.user("demo")
    with tempfile.TemporaryDirectory() as directory:
        secret = _balancer(admin, demo, Path(directory))
        _sign_in(admin, Path(directory))
    [server] = demo("GET", "/v2.1/servers?name=^runs$")["servers"]
    demo("POST", snapshots := f"/nova0/v1/servers/{server['id']}/snapshots", {"snapshot": {"name": "old"}})
    cloud.rested(demo, server["id"], "ACTIVE")
    demo("POST", "/nova0/v1/profiles", {"profile": {"name": "small", "options": {"memory": "1G"}}})
    share = {"name": "media", "source": "/srv/media", "host": "lab2", "project_id": demo.ids["project"]}
    admin("POST", "/nova0/v1/shares", {"share": share})
    _account(cloud, keys).iam.create_instance_profile(InstanceProfileName="old")
    asked = [
        *(("demo", path) for path in (snapshots, "/nova0/v1/profiles", "/nova0/v1/shares", *_dns(admin, demo))),
        ("demo", f"{LBAAS}/listeners?fields=id,protocol,protocol_port,loadbalancers"),
        *(("admin", path) for path in (f"{LBAAS}/flavorprofiles", f"{DNS}/tlds", f"{DNS}/tsigkeys")),
        *(("admin", f"{FEDERATION}/{kind}") for kind in ("identity_providers", "mappings")),
    ]
    _enable_heat(cloud)
    template = heat.template({"secret": "secret.value"}, secret=("Heat::RandomString", {}))
    stack = heat.Stack(SimpleNamespace(call=demo, project_id=demo.ids["project"]), template).wait()
    asked.append(("demo", f"{stack.path}/outputs/secret"))
    return {"api": cloud.told(asked), "secret": [secret, demo("GET", secret).decode()]}


def verify(cloud, keys, stored):
    _enable_heat(cloud)
    assert lost(stored["api"], cloud.told(map(str.split, stored["api"]))) == []
    path, payload = stored["secret"]
    assert cloud.user("demo")("GET", path).decode() == payload
    assert _account(cloud, keys).iam.get_instance_profile(InstanceProfileName="old")


def _account(cloud, keys):
    return Account(cloud.url, keys["access"], keys["secret"], None)


def _enable_heat(cloud):
    heat.install(cloud.home / "lab1")
    cloud.nova0("lab1", "addon", "enable", "heat")


def _balancer(admin, demo, directory):
    """Create a load balancer that terminates TLS, and return the path of its secret's payload."""
    files = tls.ensure(directory / "balancer", ["old.example"])
    body = {"payload": files.certificate.read_text() + files.key.read_text(), "payload_content_type": "text/plain"}
    secret = demo("POST", f"{SECRETS}/secrets", body)["secret_ref"]
    demo("POST", f"{SECRETS}/containers", {"type": "generic", "secret_refs": [{"name": "a", "secret_ref": secret}]})
    [subnet] = demo("GET", "/network/v2.0/subnets?name=back-v4")["subnets"]
    listener = {"protocol": "TERMINATED_HTTPS", "protocol_port": 443, "default_tls_container_ref": secret}
    demo("POST", f"{LBAAS}/loadbalancers", {"loadbalancer": {"vip_subnet_id": subnet["id"], "listeners": [listener]}})
    profile = {"name": "old", "provider_name": "nova0", "flavor_data": "{}"}
    admin("POST", f"{LBAAS}/flavorprofiles", {"flavorprofile": profile})
    return f"{secret.removeprefix(demo.url)}/payload"


def _sign_in(admin, directory):
    """Create a class from a directory, which is then disabled because its server will not exist."""
    with Slapd(directory / "slapd") as server:
        admin("PUT", f"{SSO}/providers/campus/ldap", server.settings())
        admin("PUT", f"{SSO}/classes/os101", {"class": {"group": "staff"}})
        admin("POST", "/identity/v3/auth/tokens", login("ann", "campus"))
        admin("PATCH", f"{SSO}/providers/campus", {"provider": {"enabled": False}})
    rule = {"local": [{"user": {"name": "{0}"}}], "remote": [{"type": "OIDC-email"}]}
    admin("PUT", f"{FEDERATION}/mappings/old", {"mapping": {"rules": [rule]}})
    admin("PUT", f"{FEDERATION}/identity_providers/old", {"identity_provider": {}})
    admin("PUT", f"{FEDERATION}/identity_providers/old/protocols/openid", {"protocol": {"mapping_id": "old"}})


def _dns(admin, demo):
    """Create a shared zone, and return the paths that show its contents."""
    admin("POST", f"{DNS}/tlds", {"name": "example"})
    id = demo("POST", f"{DNS}/zones", {"name": "old.example.", "email": "a@old.example"})["id"]
    zone = f"{DNS}/zones/{id}"
    demo("POST", f"{zone}/recordsets", {"name": "www.old.example.", "type": "A", "records": ["192.0.2.1"]})
    demo("POST", f"{zone}/shares", {"target_project_id": admin.ids["project"]})
    demo("POST", f"{zone}/tasks/export")
    key = {"name": "old", "algorithm": "hmac-sha256", "secret": "A" * 43 + "=", "scope": "ZONE", "resource_id": id}
    admin("POST", f"{DNS}/tsigkeys", key)
    wait_until(lambda: demo("GET", zone)["status"] == "ACTIVE")
    return f"{zone}/recordsets?type=A", f"{zone}/shares"
