"""Every writable attribute of the OpenStack APIs is returned as it was sent, or is refused by name.

The resources and attributes come from the routes and their schemas. The DNS and AWS APIs have tests of their own.
"""

from __future__ import annotations

import base64
import itertools
import re
from ipaddress import ip_address, ip_interface, ip_network
from typing import Any
from urllib.parse import quote

import pytest
from hostile import body_schema, routes
from secret_requests import store
from volume_requests import make

from nova0.controller.api.application import routes_at
from nova0.controller.image import fields
from nova0.controller.specs import registry
from tests.waiting import wait_until

VERSION = {"OpenStack-API-Version": "compute latest, volume latest, placement latest"}
NUMBERS = itertools.count()
NETWORK, COMPUTE, IDENTITY = "/network/v2.0", "/v2.1", "/identity/v3"
VOLUME, BALANCER, SECRETS, IMAGE = "/volume/v3", "/load-balancer/v2", "/key-manager/v1", "/image/v2"
IPV6 = "2001:DB8:0::0A"

# Written, and told in another way or nowhere: proofs, ways of doing it, and how many.
NOT_SHOWN = {
    "adminPass", "check_limit", "force", "max_count", "min_count", "password", "return_reservation_id", "secret",
    "block_device_mapping", "block_device_mapping_v2", "flavorRef", "networks", "personality", "tenant_id",
    "use_default_subnetpool", "request_sriov", "payload_content_type", "payload_content_encoding",
    "created_at", "updated_at", "self", "schema",  # Glance ignores these in a request.
    "properties", "objects", "resource_type_associations",  # The parts of a namespace have their own routes.
}  # fmt: skip
SHOWN_AS = {
    "availability_zone": "OS-EXT-AZ:availability_zone",
    "display_name": "name",
    "display_description": "description",
    "incremental": "is_incremental",
    "host": "OS-EXT-SRV-ATTR:host",
    "hostname": "OS-EXT-SRV-ATTR:hostname",
    "hypervisor_hostname": "OS-EXT-SRV-ATTR:hypervisor_hostname",
    "imageRef": "image",
    "os:scheduler_hints": "scheduler_hints",
    "user_data": "OS-EXT-SRV-ATTR:user_data",
}


def mac(text):
    return text.replace("-", ":").lower()


# OpenStack also converts these values, or returns these lists in the order of its database.
NORMALISED = {
    "mac_address": mac,
    "accessIPv6": lambda text: str(ip_address(text)),
    "allowed_cidrs": lambda cidrs: [str(ip_network(one, strict=False)) for one in cidrs],
    **dict.fromkeys(("dns_name", "dns_domain", "protocol"), str.lower),
    "tags": sorted,
    "addresses": lambda ranges: sorted(str(ip_network(one)) for one in ranges),
    "prefixes": lambda ranges: sorted(ranges, key=ip_network),
    "remote_ip_prefix": lambda text: str(ip_interface(text)),
    "ethertype": lambda text: text.replace("V", "v"),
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
        return [one for one in known if isinstance(one, bool)] or known[-2:]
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
        formatted = {
            "ip": ["192.0.2.9", IPV6],
            "date-time": ["2036-01-01T00:00:00.000000"],
            "mac": ["FA-16-3E-00-00-99"],
        }
        return formatted.get(schema.get("format")) or [unique("text"), unique("MiXed"), unique("Ünï e\u0301 名")]
    if "array" in kinds:
        items = others(schema["items"])
        return [[one] for one in items] + [items, items[::-1]] * (len(items) > 1)
    if "object" in kinds:
        inner = schema.get("additionalProperties")
        named = {name: others(one)[0] for name, one in schema.get("properties", {}).items() if others(one)}
        values = others(inner) if isinstance(inner, dict) else ["Röd"]
        return [named] if named else [{"CoLour": one} for one in values]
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
    return str(sent) == str(shown)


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
        self.port = port = self.made(NETWORK, "/ports", "port", {"network_id": self.network})["id"]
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
            "os:scheduler_hints": [{"colour": "red"}], "/os-keypairs type": ["ssh"],
        }  # fmt: skip
        self.balancer = self.new(BALANCER + "/lbaas/loadbalancers")
        secrets = [{"name": name, "secret_ref": self.http.url + store(self.http)} for name in ("b", "Ä", "a")]
        ranges = ["10.9.0.0/24", "10.10.0.0/24", "10.1.0.0/24"]
        spellings = {
            "accessIPv6": [IPV6], "address": ["192.0.2.9", IPV6], "monitor_address": ["192.0.2.9", IPV6],
            "addresses": [ranges, [f"{IPV6}/128"], ["10.9.0.1"]], "prefixes": [ranges],
            "allowed_cidrs": [ranges, ["10.9.9.9/24"]],
            "allocation_pools": [[{"start": f"10.78.0.{one}", "end": f"10.78.0.{one + 5}"} for one in (90, 20)]],
            "allowed_address_pairs": [[{"ip_address": one} for one in (*ranges, IPV6, "10.9.9.9/24", "10.9.9.9/32")]],
            "host_routes": [[{"destination": one, "nexthop": "10.78.0.7"} for one in ranges]],
            "routes": [[{"destination": one, "nexthop": "192.0.2.7"} for one in ranges]],
            "fixed_ips": [[{"ip_address": "10.77.0.99"}, {"ip_address": "10.77.0.88"}]],
            "extra_dhcp_opts": [[{"opt_name": name, "opt_value": "Boot.EFI"} for name in ("tftp-server", "67")]],
            "dns_domain": ["Walked.Example."], "dns_name": ["Walked"], "hostname": ["Box-A"], "protocol": ["UDP"],
            "tags": [["red", "Blue", "grün"]], "metadata": [{"CoLour": "Röd"}], "url": ["http://Walked.Example:80/A/"],
            "remote_ip_prefix": ["10.9.9.9"], "secret_refs": [secrets], "redirect_url": ["https://A.example:443/B"],
            "expires_at": ["2036-01-01T00:00:00.000000"], "expiration": ["2036-01-01T00:00:00"], "position": [1],
            "/lbaas/healthmonitors type": ["PING"], "sni_container_refs": [[]], "tls_ciphers": ["ECDHE+AESGCM:!aNULL"],
            "session_persistence": [{"type": "APP_COOKIE", "cookie_name": "SiD"}], "/volumes imageRef": [],
            "cipher": ["aes-xts-plain64"], "key_size": [256], "internal_port_id": [port],
            "url_path": ["/A%2f?b"], "expected_codes": ["204, 200"], "http_version": [1.1],
            "vip_subnet_id": [self.subnet], "vip_network_id": [self.network], "vip_address": ["10.77.0.200"],
        }  # fmt: skip
        self.values |= {name: self.values.get(name, []) + values for name, values in spellings.items()}

    def new(self, where: str) -> str:
        """Create a resource with its parents, and return its ID."""
        answer, place = self.create(where, {})
        assert answer.ok, answer.text
        return place.rpartition("/")[2]

    def create(self, where: str, values: dict[str, Any]) -> tuple[Any, str]:
        """Return the answer to the creation of a resource, and the resource's path."""
        mount, route = CREATED[where]
        if parent := re.match("(.*)/<.*>(.*)", where):
            id = self.http.user_id if parent[1].endswith("/users") else self.new(parent[1])
            where = f"{parent[1]}/{id}{parent[2]}"
        key, body = attributes(mount, route)[0], self.least(route.path) | values
        answer = self.http.post(where, {key: body} if key else body, headers=VERSION)
        if not answer.ok:
            return answer, ""
        created = unwrapped(answer)
        id = next(str(created[name]) for name in IDS if name in created).rpartition("/")[2]
        if mount == VOLUME:
            wait_until(lambda: "creating" not in self.http.get(f"{where}/{id}").text)
        return answer, f"{where}/{quote(id)}"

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
            "/volumes": {"size": 1},
            "/containers": {"type": "generic"},
            "/resource_classes": {"name": f"CUSTOM_{next(NUMBERS)}"},
            "/metadefs/namespaces": {"namespace": unique()},
            "/metadefs/namespaces/<namespace>/properties": {"name": unique(), "title": "a", "type": "string"},
            "/qos/policies/<policy_id>/bandwidth_limit_rules": {"max_kbps": 1000},
            "/floatingips/<floatingip_id>/port_forwardings": {"internal_port_id": self.port, "external_port": 1,
                                                              "internal_port": 10 + next(NUMBERS),
                                                              "internal_ip_address": "10.77.0.2"},
            "/types/<type_id>/encryption": {"provider": "luks", "control_location": "front-end"},
            "/lbaas/loadbalancers": {"vip_subnet_id": self.subnet},
            "/lbaas/pools/<parent_id>/members": {"address": "192.0.2.1", "protocol_port": 80},
            "/lbaas/l7policies/<parent_id>/rules": {"type": "PATH", "compare_type": "EQUAL_TO", "value": "/"},
            "/lbaas/flavorprofiles": {"name": unique(), "provider_name": "nova0", "flavor_data": "{}"},
            "/lbaas/availabilityzoneprofiles": {"name": unique(), "provider_name": "nova0",
                                                "availability_zone_data": "{}"},
            "/services": {"type": unique()},
            "/endpoints": {"service_id": self.service, "interface": "public", "url": "http://least.example"},
            "/credentials": {"user_id": self.http.user_id, "type": "cert", "blob": "least"},
            "/OS-TRUST/trusts": {"trustor_user_id": self.http.user_id, "trustee_user_id": self.http.user_id,
                                 "impersonation": False, "project_id": self.http.project_id,
                                 "roles": [{"name": "member"}]},
        }  # fmt: skip
        if path in (lazy := self._with_new_dependencies()):
            return lazy[path]()
        if path == "/subnets":
            network = self.made(NETWORK, "/networks", "network", {})["id"]
            return self.subnet_of(network) | {"cidr": "10.78.0.0/24"}
        return bodies.get(path, {"name": unique()})

    def _with_new_dependencies(self) -> dict[str, Any]:
        def new(kind):
            return self.new(f"{BALANCER}/lbaas/{kind}")

        def of_balancer(**more):
            return {"loadbalancer_id": self.balancer, "protocol": "HTTP"} | more

        return {
            **dict.fromkeys(
                ("/snapshots", "/backups", "/volume-transfers"), lambda: {"volume_id": make(self.http, size=1)}
            ),
            "/lbaas/listeners": lambda: of_balancer(protocol_port=10 + next(NUMBERS)),
            "/lbaas/pools": lambda: of_balancer(lb_algorithm="ROUND_ROBIN"),
            "/lbaas/healthmonitors": lambda: dict(pool_id=new("pools"), type="HTTP", delay=9, timeout=1, max_retries=1),
            "/lbaas/l7policies": lambda: {"listener_id": new("listeners"), "action": "REJECT"},
            "/lbaas/flavors": lambda: {"name": unique(), "flavor_profile_id": new("flavorprofiles")},
            "/lbaas/availabilityzones": lambda: {
                "name": unique(),
                "availability_zone_profile_id": new("availabilityzoneprofiles"),
            },
        }


@pytest.fixture(scope="module")
def world(cloud, compute):
    project = cloud.admin.project_id
    assert cloud.admin.put(
        f"{VOLUME}/os-quota-sets/{project}", {"quota_set": dict.fromkeys(("volumes", "snapshots", "backups"), -1)}
    ).ok
    assert cloud.admin.put(f"{COMPUTE}/os-quota-sets/{project}", {"quota_set": {"instances": -1, "cores": -1}}).ok
    return World(cloud, compute.image_id)


def attributes(mount, route) -> tuple[str, dict[str, Any]]:
    """Return the key that wraps the body of a route, or "", and the schemas of its attributes."""
    schema = body_schema(mount, route) if mount == COMPUTE else None
    schema = schema or (route.body[max(route.body)] if route.body else None)
    schema = schema or (route.takes() if callable(route.takes) else route.takes) or {}
    found = schema.get("anyOf", [schema])[0].get("properties", {})
    if mount in (SECRETS, IMAGE, "/placement"):
        return "", found
    return next(((key, one["properties"]) for key, one in found.items() if "properties" in one), ("", {}))


def unwrapped(answer) -> dict[str, Any]:
    first = next(iter((body := answer.json()).values()))
    return first if isinstance(first, dict) and body.keys().isdisjoint(IDS) else body


IDS = ("id", "uuid", "secret_ref", "container_ref", "encryption_id", "namespace", "name")
ROUTES = [
    (mount.path, route)
    for api in registry.apis().values()
    for mount in api.mounts
    if mount.path in (NETWORK, COMPUTE, IDENTITY, VOLUME, BALANCER, SECRETS, IMAGE, "/placement")
    and not mount.only_below
    for route in routes_at(mount)
    if route.action is None and attributes(mount.path, route)[1]
]
# These routes are actions, links between resources, bulk requests, or old forms of other routes.
NO_RESOURCES = re.compile(
    "(tokens|limits|events|password|restore|accept|import|import_record|locations|bindings|consumers|metadata|tags|overviews|reshaper"
    "|attachments|inventories|resource_types|resource_classes|images|tasks|OS-EC2|>/secrets|<name>)$|^/(servers|images)/"
    "|^/(os-security-group|os-floating|os-volume|os-snapshots|os-assisted|manageable)"
)
CREATED = {
    mount + route.path: (mount, route)
    for mount, route in ROUTES
    if route.method == "POST" and not NO_RESOURCES.search(route.path)
}
CHANGED = {
    mount + route.path: (mount, route)
    for mount, route in ROUTES
    if route.method in ("PUT", "PATCH")
    and route.path.endswith(">")
    and mount + route.path.rpartition("/")[0] in CREATED
}


def tried(world: World, path: str, name: str, schema: dict[str, Any]) -> list[Any]:
    if name == "project_id" and "<" in path:  # The parent has the project.
        return []
    if "missing" in schema:
        return others(schema) + [one for one in world.values.get(name, ()) if one in schema["enum"]]
    return world.values.get(f"{path} {name}", world.values.get(name) or others(schema))


def told_wrong(sent: Any, name: str, answer: Any, shown: dict[str, Any] | None) -> str | None:
    """What is wrong with an answer: neither shown as it was sent nor refused by name."""
    if answer.ok and shown is not None:
        found = shown.get(SHOWN_AS[name] if SHOWN_AS.get(name) in shown else name, "(nothing)")
        return (
            None
            if same(sent, found) or (name in NORMALISED and same(NORMALISED[name](sent), found))
            else f"{name}={sent!r} is shown as {found!r}"
        )
    names_the_value = isinstance(sent, str) and len(sent) > 5 and sent in answer.text
    if 400 <= answer.status_code < 500 and (names_the_value or name.rpartition(":")[2].lower() in answer.text.lower()):
        return None
    return f"{name}={sent!r}: {answer.status_code} {answer.text[:300]}"


@pytest.mark.parametrize("where", sorted(CREATED))
def test_what_is_made(world, where):
    mount, route = CREATED[where]
    wrong, accepted = [], 0
    for name, inner in attributes(mount, route)[1].items():
        for value in tried(world, route.path, name, inner) if name not in NOT_SHOWN else ():
            (answer, place), shown = world.create(where, {name: value}), None
            if answer.ok:
                found = world.http.get(place, headers=VERSION)
                shown, accepted = unwrapped(found if found.ok else answer), accepted + 1
                world.http.delete(place, headers=VERSION)
            wrong.append(told_wrong(value, name, answer, shown))
    assert accepted and not any(wrong), "\n".join(filter(None, wrong))


@pytest.mark.parametrize("where", sorted(CHANGED))
def test_what_is_changed(world, where):
    mount, route = CHANGED[where]
    (key, schemas), collection, wrong = attributes(mount, route), route.path.rpartition("/")[0], []
    created, place = world.create(mount + collection, {})
    assert created.ok, created.text
    for name, inner in sorted(schemas.items(), key=lambda one: one[0] == "options"):  # they make immutable
        for value in tried(world, collection, name, inner) if name not in NOT_SHOWN else ():
            body = {name: value}
            if mount in (IMAGE, "/placement") or name == "extra_dhcp_opts":  # These replace all, or merge lists.
                body = body if key else world.least(collection) | body
                place = world.create(mount + collection, {})[1]
            answer = world.http(route.method, place, json={key: body} if key else body, headers=VERSION)
            found = world.http.get(place, headers=VERSION)
            wrong.append(
                told_wrong(value, name, answer, unwrapped(found if found.ok else answer) if answer.ok else None)
            )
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
