"""What is sent is what is shown, or refused by name: walked through every attribute that the APIs let somebody write.

The attributes come from the schemas, so a new one is tried without a word here. Only where an attribute has another
name when shown, or none, this file says so.
"""

from __future__ import annotations

import base64
import itertools
from typing import Any

import pytest
from hostile import body_schema, routes

from nova0.controller.image import fields

VERSION = {"OpenStack-API-Version": "compute latest"}
NUMBERS = itertools.count()
NETWORK, COMPUTE, IDENTITY = "/network/v2.0", "/v2.1", "/identity/v3"

# Written, and told in another way or nowhere: proofs, ways of doing it, and how many.
NOT_SHOWN = {
    "adminPass", "check_limit", "force", "max_count", "min_count", "password", "return_reservation_id", "secret",
    "block_device_mapping", "block_device_mapping_v2", "flavorRef", "networks", "personality", "tenant_id",
    "use_default_subnetpool",
}  # fmt: skip
SHOWN_AS = {
    "availability_zone": "OS-EXT-AZ:availability_zone",
    "host": "OS-EXT-SRV-ATTR:host",
    "hostname": "OS-EXT-SRV-ATTR:hostname",
    "hypervisor_hostname": "OS-EXT-SRV-ATTR:hypervisor_hostname",
    "imageRef": "image",
    "os:scheduler_hints": "scheduler_hints",
    "user_data": "OS-EXT-SRV-ATTR:user_data",
}


def unique(prefix: str = "thing") -> str:
    return f"{prefix}-{next(NUMBERS)}"


def others(schema: dict[str, Any]) -> list[Any]:
    """Values that a schema takes, or that what it says is missing would have: none of them mere emptiness."""
    if "missing" in schema:
        kinds = schema.get("type", ())
        return [True] if "boolean" in kinds and False in schema["enum"] else [False] if "boolean" in kinds else ["some"]
    if "enum" in schema:
        known = [one for one in schema["enum"] if one is not None]
        return [one for one in known if isinstance(one, bool)] or known[-1:]
    for name in ("anyOf", "oneOf"):
        if name in schema:
            return [value for one in schema[name] for value in others(one)]
    kinds = schema.get("type", "null")
    kinds = [kinds] if isinstance(kinds, str) else kinds
    if "boolean" in kinds:
        return [True, False]
    if "integer" in kinds or "number" in kinds:
        least = schema.get("minimum", 0)
        return [min(schema.get("maximum", least + 3), max(least + 3, 3))]
    if "string" in kinds:
        format = schema.get("format", "")
        return [{"ip": "192.0.2.9", "date-time": "2036-01-01T00:00:00.000000", "mac": "FA-16-3E-00-00-99"}.get(format)
                or unique("text")]  # fmt: skip
    if "array" in kinds:
        return [[one] for one in others(schema["items"])]
    if "object" in kinds:
        inner = schema.get("additionalProperties")
        named = {name: others(one)[0] for name, one in schema.get("properties", {}).items() if others(one)}
        return [named or {"colour": others(inner)[0] if isinstance(inner, dict) else "red"}]
    return []


def same(sent: Any, shown: Any) -> bool:
    """Whether both say one thing: numbers as texts, and an object's id for the object."""
    if isinstance(sent, dict) and isinstance(shown, dict):
        return all(same(value, shown.get(name)) for name, value in sent.items())
    if isinstance(sent, list) and isinstance(shown, list):
        return len(sent) == len(shown) and all(same(*pair) for pair in zip(sent, shown, strict=True))
    if isinstance(shown, dict):
        return sent == shown.get("id")
    if isinstance(sent, bool) or isinstance(shown, bool):
        return str(sent) == str(shown) or (not sent and shown == "")
    if isinstance(shown, int | float):
        return float(sent) == shown
    return str(sent).replace("-", ":").lower() == str(shown).replace("-", ":").lower()


class World:
    """Things to refer to, and the least that each kind needs to be made."""

    def __init__(self, cloud: Any, image: str) -> None:
        self.http, self.image = cloud.admin, image
        self.values: dict[tuple[str, str] | str, list[Any]] = {}
        project = self.http.project_id
        self.network = self.made(NETWORK, "/networks", "network", {"name": "walked"})["id"]
        self.subnet = self.made(NETWORK, "/subnets", "subnet", self.subnet_of(self.network))["id"]
        self.outside = self.made(NETWORK, "/networks", "network", {"router:external": True})["id"]
        self.made(NETWORK, "/subnets", "subnet", self.subnet_of(self.outside) | {"cidr": "192.0.2.0/24"})
        gateway = {"network_id": self.outside, "enable_snat": False}
        router = self.made(NETWORK, "/routers", "router", {"external_gateway_info": gateway})["id"]
        self.http.put(f"{NETWORK}/routers/{router}/add_router_interface", {"subnet_id": self.subnet})
        port = self.made(NETWORK, "/ports", "port", {"network_id": self.network})["id"]
        self.group = self.made(NETWORK, "/security-groups", "security_group", {"name": "walked"})["id"]
        other = self.made(IDENTITY, "/projects", "project", {"name": unique()})["id"]
        self.key = key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIPQdPfIpXBhMxQrMqyEWG0NGcqx+N7Wd3NgGLLmHMjfP me\n"
        self.http.post(COMPUTE + "/os-keypairs", {"keypair": {"name": "walked", "public_key": key}})
        self.service = self.made(IDENTITY, "/services", "service", {"type": "walked"})["id"]
        self.values = {
            "service_id": [self.service], "url": ["http://walked.example"], "user_id": [self.http.user_id],
            "trustor_user_id": [self.http.user_id], "trustee_user_id": [cloud.demo.user_id],
            "/OS-TRUST/trusts project_id": [project], "/OS-TRUST/trusts expires_at": ["2036-01-01T00:00:00.000000Z"],
            "project_id": [project, other], "default_project_id": [project], "domain_id": ["default"],
            "parent_id": ["default"], "network_id": [self.network], "security_group_id": [self.group],
            "remote_group_id": [self.group], "name": [unique("name"), "Ünï 名"], "hostname": ["box-a"],
            "fixed_ips": [[{"subnet_id": self.subnet, "ip_address": "10.77.0.77"}]],
            "device_owner": ["mine"], "security_groups": [[self.group], []], "cidr": ["10.78.0.0/24"],
            "gateway_ip": ["10.78.0.9", "10.79.0.1", None],
            "allocation_pools": [[], [{"start": "10.78.0.20", "end": "10.78.0.30"}]],
            "availability_zone": ["nova"], "imageRef": [image],
            "/servers security_groups": [[{"name": "walked"}]],
            "key_name": ["walked"], "public_key": [key], "accessIPv6": ["2001:db8::1"], "metadata": [{"a": "b"}],
            "user_data": [base64.b64encode(b"x").decode()], "tags": [["red"]], "host": ["lab1"],
            "hypervisor_hostname": ["lab1"], "remote_ip_prefix": ["10.9.9.9/24", "0.0.0.0/0"], "protocol": ["udp", "6"],
            "provider:segmentation_id": [4711, "4712"], "mtu": [1300, "1301"], "owner": [project],
            "server_groups": [7], "roles": [[{"name": "reader"}]], "id": [unique("id")],
            "prefixes": [["10.78.0.0/16"]], "object_id": [self.network], "max_prefixlen": [28],
            "subnetpool_id": [self.made(NETWORK, "/subnetpools", "subnetpool", self.least("/subnetpools"))["id"]],
            "remote_address_group_id": [self.made(NETWORK, "/address-groups", "address_group", {})["id"]],
            "addresses": [["10.9.0.0/24"]],
            "dns_domain": ["walked.example."], "dns_name": ["walked"],
            "qos_policy_id": [self.made(NETWORK, "/qos/policies", "policy", {})["id"]],
            "allowed_address_pairs": [[{"ip_address": "10.9.0.0/24", "mac_address": "FA-16-3E-00-00-98"}], []],
            "extra_dhcp_opts": [[{"opt_name": "mtu", "opt_value": "1400", "ip_version": 4}]],
            "host_routes": [[{"destination": "10.1.0.0/16", "nexthop": "10.78.0.7"}]],
            "external_gateway_info": [gateway], "floating_network_id": [self.outside], "port_id": [port],
            "routes": [[], [{"destination": "10.1.0.0/16", "nexthop": "192.0.2.7"}]], "subnet_id": [self.subnet],
            "os:scheduler_hints": [{"colour": "red"}], "type": ["ssh"],
        }  # fmt: skip

    @staticmethod
    def subnet_of(network: str) -> dict[str, Any]:
        return {"network_id": network, "cidr": "10.77.0.0/24", "ip_version": 4}

    def made(self, mount: str, path: str, key: str, body: dict[str, Any]) -> dict[str, Any]:
        answer = self.http.post(mount + path, {key: body}, headers=VERSION)
        assert answer.ok, answer.text
        return answer.json()[key]

    def least(self, path: str) -> dict[str, Any]:
        """A body that makes one more thing at a path."""
        bodies: dict[str, dict[str, Any]] = {
            "/ports": {"network_id": self.network},
            "/floatingips": {"floating_network_id": self.outside},
            "/subnetpools": {"prefixes": ["10.78.0.0/16"], "default_prefixlen": 24},
            "/rbac-policies": {"object_type": "network", "object_id": self.network, "action": "access_as_shared",
                               "target_tenant": unique()},
            "/security-group-rules": {"security_group_id": self.group, "direction": "ingress", "protocol": "tcp",
                                      "port_range_min": 1 + next(NUMBERS), "port_range_max": 60000},
            "/default-security-group-rules": {"direction": "ingress", "protocol": "tcp",
                                              "port_range_min": 1 + next(NUMBERS), "port_range_max": 60000},
            "/servers": {"name": unique(), "imageRef": self.image, "flavorRef": "42",
                         "networks": [{"uuid": self.network}]},
            "/flavors": {"name": unique(), "ram": 64, "vcpus": 1, "disk": 1},
            "/os-keypairs": {"name": unique(), "public_key": self.key},
            "/os-server-groups": {"name": unique(), "policy": "anti-affinity"},
            "/services": {"type": unique()},
            "/endpoints": {"service_id": self.service, "interface": "public", "url": "http://least.example"},
            "/credentials": {"user_id": self.http.user_id, "type": "cert", "blob": "least"},
            "/OS-TRUST/trusts": {"trustor_user_id": self.http.user_id, "trustee_user_id": self.http.user_id,
                                 "impersonation": False, "project_id": self.http.project_id,
                                 "roles": [{"name": "member"}]},
        }  # fmt: skip
        if path == "/subnets":
            network = self.made(NETWORK, "/networks", "network", {})["id"]
            return self.subnet_of(network) | {"cidr": "10.78.0.0/24"}
        return bodies.get(path, {"name": unique()})


@pytest.fixture(scope="module")
def world(cloud, compute):
    return World(cloud, compute.image_id)


MADE = {  # what is made by POST and shown at its own address
    f"{mount}{route.path}": (mount, route)
    for mount, route in routes()
    if mount in (NETWORK, COMPUTE, IDENTITY) and route.method == "POST" and "<" not in route.path
    and route.action is None and not route.path.endswith(("tokens", "limits"))  # limits are made several at once
    and route.path not in ("/os-volumes_boot", "/os-server-external-events")
    and not route.path.startswith(("/os-security-group", "/os-floating"))  # gone in the latest microversion
    and route.path not in ("/os-volumes", "/os-snapshots", "/os-assisted-volume-snapshots")  # these too, or refused
    and body_schema(mount, route) is not None
}  # fmt: skip


def tried(world: World, path: str, name: str, schema: dict[str, Any]) -> list[Any]:
    if "missing" in schema:
        return others(schema)
    return world.values.get(f"{path} {name}") or world.values.get(name) or others(schema)


def told_wrong(sent: Any, name: str, answer: Any, shown: dict[str, Any] | None) -> str | None:
    """What is wrong with an answer: neither shown as it was sent nor refused by name."""
    if answer.ok and shown is not None:
        found = shown.get(SHOWN_AS[name] if SHOWN_AS.get(name) in shown else name, "(nothing)")
        return None if same(sent, found) else f"{name}={sent!r} is shown as {found!r}"
    if 400 <= answer.status_code < 500 and name.rpartition(":")[2].lower() in answer.text.lower():
        return None
    return f"{name}={sent!r}: {answer.status_code} {answer.text[:300]}"


@pytest.mark.parametrize("where", sorted(MADE))
def test_what_is_made(world, where):
    mount, route = MADE[where]
    [(key, schema)] = [item for item in body_schema(mount, route)["properties"].items() if "properties" in item[1]][:1]
    wrong = []
    for name, inner in schema["properties"].items():
        for value in tried(world, route.path, name, inner) if name not in NOT_SHOWN else ():
            answer = world.http.post(where, {key: world.least(route.path) | {name: value}}, headers=VERSION)
            shown = None
            if answer.ok:
                made = answer.json()[key]
                place = f"{where}/{made.get('id', made.get('name'))}"
                found = world.http.get(place, headers=VERSION)
                shown = (found if found.ok else answer).json()[key]
                world.http.delete(place, headers=VERSION)
            wrong.append(told_wrong(value, name, answer, shown))
    assert not any(wrong), "\n".join(filter(None, wrong))


CHANGED = {
    f"{mount}{route.path}": (mount, route)
    for mount, route in routes()
    if mount in (NETWORK, COMPUTE, IDENTITY) and route.method in ("PUT", "PATCH") and route.path.count("<") == 1
    and route.path.endswith(">") and mount + route.path.rpartition("/")[0] in MADE
    and body_schema(mount, route) is not None
}  # fmt: skip


@pytest.mark.parametrize("where", sorted(CHANGED))
def test_what_is_changed(world, where):
    mount, route = CHANGED[where]
    [(key, schema)] = [item for item in body_schema(mount, route)["properties"].items() if "properties" in item[1]][:1]
    collection = route.path.rpartition("/")[0]
    made = world.made(mount, collection, key, world.least(collection))
    place, wrong = f"{mount}{collection}/{made['id']}", []
    for name, inner in sorted(schema["properties"].items(), key=lambda one: one[0] == "options"):  # they make immutable
        for value in tried(world, collection, name, inner) if name not in NOT_SHOWN else ():
            answer = world.http(route.method, place, json={key: {name: value}}, headers=VERSION)
            wrong.append(told_wrong(value, name, answer, world.http.get(place, headers=VERSION).json()[key]))
    assert not any(wrong), "\n".join(filter(None, wrong))


@pytest.mark.parametrize("where", [f"{COMPUTE}/os-quota-sets/<project_id>", f"{NETWORK}/quotas/<project_id>"])
def test_quotas(world, where):
    [(mount, route)] = [one for one in routes() if one[0] + one[1].path == where and one[1].method == "PUT"]
    [(key, schema)] = body_schema(mount, route)["properties"].items()
    project = world.made(IDENTITY, "/projects", "project", {"name": unique()})["id"]
    place, wrong = where.replace("<project_id>", project), []
    for name, inner in schema["properties"].items():
        for value in others(inner) if name not in NOT_SHOWN | {"project_id"} else ():
            answer = world.http.put(place, {key: {name: value}}, headers=VERSION)
            wrong.append(told_wrong(value, name, answer, world.http.get(place, headers=VERSION).json()[key]))
    assert len(wrong) > 5 and not any(wrong), "\n".join(filter(None, wrong))


def test_images(world):
    """Their attributes lie flat, and are changed by JSON patch."""
    wrong = []
    patch = {"Content-Type": "application/openstack-images-v2.1-json-patch"}
    for name, schema in fields.CHECKS.items():
        for value in tried(world, "/images", name, schema):
            answer = world.http.post("/image/v2/images", {name: value})
            wrong.append(told_wrong(value, name, answer, answer.json()))
            place = "/image/v2/images/" + world.http.post("/image/v2/images", {}).json()["id"]
            change = [{"op": "replace", "path": f"/{name}", "value": value}]
            changed = world.http("PATCH", place, json=change, headers=patch)
            wrong.append(told_wrong(value, name, changed, world.http.get(place).json()))
    assert not any(wrong), "\n".join(filter(None, wrong))
