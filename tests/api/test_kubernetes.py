"""Replays the requests of the OpenStack cloud controller manager, the Cinder CSI driver and Cluster API.

The requests follow the source of those programs as of July 2026. The programs themselves do not run here.
"""

import io
import json
import re
import uuid
from contextlib import redirect_stderr, redirect_stdout
from urllib.parse import quote

import pytest
from cell_tree import ok, tree_of
from kubernetes_client import Cluster, parse
from network_requests import make_external
from secret_requests import container, issued, store
from served import PASSWORD

from nova0.cli.cloud import clouds, kubernetes
from nova0.cli.main import main
from tests.waiting import wait_until

TIMEOUTS = {
    "timeout_client_data": 50000,
    "timeout_member_data": 50000,
    "timeout_member_connect": 5000,
    "timeout_tcp_inspect": 0,
}
MONITOR = {"name": "monitor", "delay": 5, "timeout": 3, "max_retries": 1, "max_retries_down": 3}
HEALTHZ = {"type": "HTTP", "url_path": "/healthz", "http_method": "GET", "expected_codes": "200"}


def nova0_client(cloud, directory, *words, user="demo"):
    """Run `nova0 client --kubernetes`, and return its exit code, output and error output."""
    entry = clouds.entry(cloud.url, user, PASSWORD, cloud.nobody.ca or None)
    (directory / "clouds.yaml").write_text(json.dumps({"clouds": {user: entry}}))
    with (
        pytest.MonkeyPatch.context() as patch,
        redirect_stdout(io.StringIO()) as out,
        redirect_stderr(io.StringIO()) as errors,
    ):
        patch.setenv("OS_CLIENT_CONFIG_FILE", str(directory / "clouds.yaml"))
        patch.setenv("NOVA0_STATE_PATH", str(directory / "state"))
        patch.setenv("OS_CLOUD", user)
        return main(["client", "--kubernetes", *words]), out.getvalue(), errors.getvalue()


@pytest.fixture(scope="module")
def tree(tmp_path_factory):
    with tree_of(tmp_path_factory.mktemp("sites"), east="top") as made:
        made.add_host("top")
        for cloud in made.clouds.values():
            make_external(cloud.admin, "203.0.113.0/24")
            shared = {"name": "shared", "extra_specs": {"multiattach": "<is> True"}}
            ok(cloud.admin.post("/volume/v3/types", {"volume_type": shared}))
        yield made


@pytest.fixture(scope="module", params=["top", pytest.param("east", marks=pytest.mark.full)])
def cluster(tree, request, tmp_path_factory):
    """Create a network and two nodes as Cluster API does."""
    site, directory = request.param, tmp_path_factory.mktemp("cluster")
    code, text, errors = nova0_client(tree.top, directory, "--local", *(["--region", site] if site != "top" else []))
    assert code == 0 and "more Services" in errors, errors
    made = Cluster(text, directory)
    network, made.external = made.network, made.conf["LoadBalancer"]["floating-network-id"]
    network_id = network("POST", "networks", network={"name": "k8s", "admin_state_up": True})["id"]
    made.subnet = network("POST", "subnets", subnet={"network_id": network_id, "cidr": "10.6.0.0/24", "ip_version": 4})
    made.router = (
        "routers/" + network("POST", "routers", router={"external_gateway_info": {"network_id": made.external}})["id"]
    )
    network("PUT", f"{made.router}/add_router_interface", subnet_id=made.subnet["id"])
    made.nodes = []
    for name in (f"{site}.1", f"{site}-1"):
        port = network(
            "POST", "ports", port={"network_id": network_id, "fixed_ips": [{"subnet_id": made.subnet["id"]}]}
        )
        network("PUT", f"ports/{port['id']}/tags", tags=["k8s"])
        server = {"name": name, "imageRef": tree.image_id, "flavorRef": "42", "networks": [{"port": port["id"]}]}
        id = made.compute("POST", "servers", version="2.53", server=server | {"tags": ["k8s"]})["id"]
        made.compute.wait(f"servers/{id}", status="ACTIVE")
        made.nodes.append({"id": id, "name": name, "port": port["id"], "address": port["fixed_ips"][0]["ip_address"]})
    return made


def members(cluster, **more):
    common = {"protocol_port": 30080, "subnet_id": cluster.subnet["id"], **more}
    return [{"name": one["name"], "address": one["address"], **common} for one in cluster.nodes]


def listener(service, protocol, port=80, **more):
    values = {"name": f"listener_{port}_{service}", "protocol": protocol, "protocol_port": port, "tags": [service]}
    return values | {"connection_limit": -1, "allowed_cidrs": ["0.0.0.0/0"], **TIMEOUTS, **more}


def pool(protocol, **more):
    return {"name": "pool", "protocol": protocol, "lb_algorithm": "ROUND_ROBIN", **more}


class Balancer:
    """A load balancer. Like the controller, a call waits until it is active again."""

    def __init__(self, cluster, name, **more):
        self.lbaas = cluster.lbaas
        assert self.lbaas("GET", f"loadbalancers?name={name}") == []
        values = {"name": name, "provider": "amphora", "tags": [name], "vip_subnet_id": cluster.subnet["id"], **more}
        made = self.lbaas("POST", "loadbalancers", loadbalancer=values)
        assert made["vip_subnet_id"] == cluster.subnet["id"]
        self.id, self.path, self.port = made["id"], f"loadbalancers/{made['id']}", made["vip_port_id"]
        assert [one["id"] for one in self("GET", f"loadbalancers?name={name}")] == [self.id]

    def __call__(self, *arguments, **body):
        found = self.lbaas(*arguments, **body)
        self.lbaas.wait(self.path, provisioning_status="ACTIVE")
        return found

    def verify(self, wanted):
        """Return the IDs of a listener and its pool, in which the controller would find nothing to update."""
        own, its_pool = dict(wanted), dict(wanted["default_pool"])
        del own["default_pool"]
        its_members, its_monitor = its_pool.pop("members"), its_pool.pop("healthmonitor")
        [id] = (one["id"] for one in self("GET", f"listeners?loadbalancer_id={self.id}") if includes(one, own))
        [found] = (one for one in self("GET", f"pools?loadbalancer_id={self.id}") if {"id": id} in one["listeners"])
        assert includes(found, its_pool)
        assert includes(self("GET", f"healthmonitors/{found['healthmonitor_id']}"), its_monitor)
        shown = {one["name"]: one for one in self("GET", f"pools/{found['id']}/members")}
        assert len(shown) == len(its_members) and includes(shown, {one["name"]: one for one in its_members})
        return id, found["id"]

    def delete(self):
        self.lbaas.remove(self.path, "?cascade=true")


def includes(shown, sent):
    return all(includes(shown.get(key), one) for key, one in sent.items()) if isinstance(sent, dict) else shown == sent


def test_the_command_says_what_is_missing(cloud, tmp_path):
    code, text, errors = nova0_client(cloud, tmp_path)
    assert (code, text) == (1, "") and "--public" in errors
    assert not ok(cloud.demo.get(f"/identity/v3/users/{cloud.demo.user_id}/application_credentials"))[
        "application_credentials"
    ]
    code, text, errors = nova0_client(cloud, tmp_path, "--local")
    assert parse(text)["LoadBalancer"]["internal-lb"] and "no external network" in errors and "cannot reach" in errors
    option, clear = kubernetes._reachability(["http://192.0.2.1:5000", "https://192.0.2.1/v2.1"], False)
    assert "`guest_allowed_endpoints = 192.0.2.1:443, 192.0.2.1:5000`" in option and "no TLS" in clear
    assert kubernetes.formatted({"A": {"b": 'x;#"\\\r\n', "c": True}}) == '[A]\nb = "x;#\\"\\\\\\n"\nc = true'


def test_the_command_counts_the_services_that_fit(cloud, tmp_path):
    def note():
        [line] = (one for one in nova0_client(cloud, tmp_path, "--local")[2].splitlines() if "quotas allow" in one)
        return line

    ok(cloud.demo.get("/network/v2.0/security-groups"))  # This creates the default group.
    assert "allow 9 more Services of the type LoadBalancer, because of security_group. For 20, " in note()
    assert note().endswith(f"nova0 quota {cloud.demo.project_id} security_group=21`")
    ok(cloud.admin.put(f"/nova0/v1/quotas/{cloud.demo.project_id}", {"limits": {"security_group": 21}}))
    assert note().endswith(
        "allow 20 more Services of the type LoadBalancer, because of security_group and lb_loadbalancer"
    )


def test_the_credential_of_an_administrator_is_only_a_member(tree, tmp_path):
    token = Cluster(nova0_client(tree.top, tmp_path, "--local", user="admin")[1], tmp_path).token
    assert {one["name"] for one in token["roles"]} == {"member", "reader"}
    assert token["application_credential"]["restricted"]


def test_the_controller_discovers_the_apis_and_the_nodes(cluster):
    assert [one.versions()[-1]["id"][:2] for one in (cluster.network, cluster.storage, cluster.secrets)] == [
        "v2",
        "v3",
        "v1",
    ]
    assert int(cluster.lbaas.versions()[-1]["id"].removeprefix("v2.")) >= 16
    for node in cluster.nodes:
        [server] = cluster.compute("GET", "servers/detail?name=" + quote(f"^{re.escape(node['name'])}$"))
        assert server["id"] == node["id"] and cluster.compute("GET", f"flavors/{server['flavor']['id']}")["name"]
        assert server["OS-EXT-AZ:availability_zone"] == {"nova0": "nova", "east": "east"}[cluster.region]
        assert [(one["addr"], one["OS-EXT-IPS:type"]) for one in server["addresses"]["k8s"]] == [
            (node["address"], "fixed")
        ]
        [port] = cluster.network("GET", f"ports?device_id={node['id']}")
        assert (port["status"], port["fixed_ips"][0]["ip_address"]) == ("ACTIVE", node["address"])
    cluster.compute("GET", f"servers/{uuid.uuid4()}", 404)


def test_the_controller_routes_a_pod_network_to_its_node(cluster):
    network, node = cluster.network, cluster.nodes[0]
    assert {"extraroute-atomic", "allowed-address-pairs"} <= {one["alias"] for one in network("GET", "extensions")}
    assert cluster.subnet["network_id"] in {
        one["network_id"] for one in network("GET", f"ports?device_id={cluster.router[-36:]}")
    }
    routes = [{"destination": "10.244.0.0/24", "nexthop": node["address"]}]
    for action, pairs in (("add", [{"ip_address": "10.244.0.0/24"}]), ("remove", [])):
        network("PUT", f"{cluster.router}/{action}_extraroutes", router={"routes": routes})
        [port] = network(
            "GET", f"ports?fixed_ips=ip_address%3D{node['address']}&network_id={cluster.subnet['network_id']}"
        )
        port = network("PUT", f"ports/{port['id']}", port={"allowed_address_pairs": pairs})
        assert len(port["allowed_address_pairs"]) == len(pairs)
        assert network("GET", cluster.router)["routes"] == routes * len(pairs)


def test_a_service_is_created_changed_shared_and_deleted(cluster):
    network, name, other = cluster.network, "kube_service_kubernetes_default_web", "kube_service_kubernetes_default_w"
    main_pool = pool("TCP", members=members(cluster), healthmonitor=MONITOR | {"type": "TCP"})
    balancer = Balancer(cluster, name, listeners=[wanted := listener(name, "TCP", default_pool=main_pool)])
    listener_id, pool_id = balancer.verify(wanted)
    assert network("GET", f"floatingips?port_id={balancer.port}") == network("GET", "security-groups?name=lb-sg") == []
    floating = {"floating_network_id": cluster.external, "port_id": balancer.port, "description": "Floating IP for web"}
    network("POST", "floatingips", floatingip=floating)
    group = network("POST", "security-groups", security_group={"name": "lb-sg"})["id"]
    rule = {"direction": "ingress", "protocol": "tcp", "ethertype": "IPv4", "remote_ip_prefix": cluster.subnet["cidr"]}
    rule |= {"security_group_id": group, "port_range_min": 30080, "port_range_max": 30080}
    for default in network("GET", f"security-group-rules?security_group_id={group}"):
        network("DELETE", f"security-group-rules/{default['id']}")
    assert includes(network("POST", "security-group-rules", security_group_rule=rule), rule)
    groups = network("GET", port := f"ports/{cluster.nodes[0]['port']}")["security_groups"]
    network("PUT", port, port={"security_groups": [*groups, group]})

    changes = {"allowed_cidrs": ["198.51.100.0/24"], "timeout_client_data": 1000, "connection_limit": 100}
    main_pool |= {"lb_algorithm": "SOURCE_IP", "members": members(cluster, monitor_port=32000)[1:]}
    main_pool["healthmonitor"] |= HEALTHZ
    balancer("PUT", f"listeners/{listener_id}", listener=changes)
    monitor_id = balancer("PUT", f"pools/{pool_id}", pool={"lb_algorithm": "SOURCE_IP"})["healthmonitor_id"]
    balancer("PUT", f"pools/{pool_id}/members", 202, members=main_pool["members"])
    balancer("DELETE", f"healthmonitors/{monitor_id}")
    balancer("POST", "healthmonitors", healthmonitor=main_pool["healthmonitor"] | {"pool_id": pool_id})
    balancer.verify(wanted | changes)

    assert balancer("GET", f"loadbalancers?name={other}") == []
    second = balancer("POST", "listeners", listener=listener(other, "TCP", 81, loadbalancer_id=balancer.id))["id"]
    second_pool = balancer("POST", "pools", pool=pool("TCP", listener_id=second))["id"]
    balancer("PUT", f"pools/{second_pool}/members", 202, members=members(cluster))
    assert set(balancer("PUT", balancer.path, loadbalancer={"tags": [name, other]})["tags"]) == {name, other}
    balancer("DELETE", f"pools/{second_pool}")
    balancer("DELETE", f"listeners/{second}")
    assert not any(balancer("PUT", balancer.path, loadbalancer={"tags": [""]})["tags"])

    [address] = network("GET", f"floatingips?port_id={balancer.port}")
    assert includes(address, floating)
    network.remove(f"floatingips/{address['id']}")
    balancer.delete()
    assert [f"ports/{one['id']}" for one in network("GET", f"ports?security_groups={group}")] == [port]
    network("PUT", port, port={"security_groups": groups})
    network.remove(f"security-groups/{group}")
    network("GET", f"ports/{balancer.port}", 404)


def test_the_annotations_of_a_service_are_stored_as_they_were_sent(cluster):
    root, first, second = cluster.secrets.url.rstrip("/"), issued("a"), issued("b")
    parts = {
        "certificate": store(cluster.http, second.pem, root),
        "private_key": store(cluster.http, second.key_pem, root),
    }
    references = store(cluster.http, first.bundle(), root), container(cluster.http, "certificate", root, **parts)
    for one in references:
        cluster.secrets("GET", "/".join(one.split("/")[-2:]))
    forwarded, tls = {"insert_headers": {"X-Forwarded-For": "true"}}, {"default_tls_container_ref": references[0]}
    cases = (
        ("TERMINATED_HTTPS", "HTTP", {"type": "TCP"}, tls | forwarded),
        ("TERMINATED_HTTPS", "PROXY", HEALTHZ, tls),
        ("HTTP", "HTTP", {"type": "TCP"}, forwarded),
        ("TCP", "PROXYV2", HEALTHZ, {}),
        ("UDP", "UDP", {"type": "UDP-CONNECT"}, {}),
        ("UDP", "UDP", HEALTHZ, {}),
    )
    listeners = []
    for number, (outer, inner, monitor, more) in enumerate(cases):
        nodes = members(cluster, **{"monitor_port": 32000} if monitor is HEALTHZ else {})
        its_pool = pool(
            inner, members=nodes, healthmonitor=MONITOR | monitor, session_persistence={"type": "SOURCE_IP"}
        )
        values = listener("annotated", outer, 80 + number % 4, **more)  # TCP and UDP share port numbers.
        listeners.append(values | {"default_pool": its_pool | {"name": f"pool_{number}"}})
    balancer = Balancer(cluster, "annotated", listeners=listeners)
    (listener_id, _), *_ = map(balancer.verify, listeners)
    renewal = {"default_tls_container_ref": references[1], "insert_headers": {}}
    assert renewal.items() <= balancer("PUT", f"listeners/{listener_id}", listener=renewal).items()
    balancer.delete()


def test_cluster_api_builds_the_load_balancer_of_the_control_plane(cluster):
    def ensure(path, key, **values):
        assert balancer("GET", f"{path}?name=kubeapi-6443") == []
        id = balancer("POST", path, **{key: values | {"name": "kubeapi-6443"}})["id"]
        assert [one["id"] for one in balancer("GET", f"{path}?name=kubeapi-6443")] == [id]
        return cluster.lbaas.wait(f"{path}/{id}", provisioning_status="ACTIVE")["id"]

    assert "amphora" in {one["name"] for one in cluster.lbaas("GET", "providers")}
    balancer = Balancer(cluster, "kubeapi", vip_network_id=cluster.subnet["network_id"])
    address = (
        "floatingips/"
        + cluster.network("POST", "floatingips", floatingip={"floating_network_id": cluster.external})["id"]
    )
    cluster.network("PUT", address, floatingip={"port_id": balancer.port})
    cluster.network.wait(address, status="ACTIVE")
    listener_id = ensure("listeners", "listener", protocol="TCP", protocol_port=6443, loadbalancer_id=balancer.id)
    pool_id = ensure("pools", "pool", **pool("TCP", listener_id=listener_id, tags=["k8s"]))
    ensure("healthmonitors", "healthmonitor", **MONITOR, type="TCP", pool_id=pool_id)
    member_id = ensure(f"pools/{pool_id}/members", "member", address=cluster.nodes[0]["address"], protocol_port=6443)
    balancer("DELETE", f"pools/{pool_id}/members/{member_id}")
    cluster.network("PUT", address, floatingip={"port_id": None})
    cluster.network.remove(address)
    balancer.delete()


def provision(cluster, version=None, **more):
    """Create a volume in the zone of the nodes' metadata, which in a cell is the site's own zone."""
    name, storage = f"pvc-{uuid.uuid4()}", cluster.storage
    assert storage("GET", f"volumes/detail?name={name}", version="3.34") == []
    values = {
        "name": name,
        "size": 1,
        "availability_zone": "nova",
        "metadata": {"cinder.csi.openstack.org/cluster": "k8s"},
    }
    made = storage("POST", "volumes", 202, version=version, volume=values | more)
    assert made["availability_zone"] == "nova"
    assert [one["id"] for one in storage("GET", f"volumes/detail?name={name}", version="3.34")] == [made["id"]]
    return storage.wait(f"volumes/{made['id']}", status="available")["id"]


def set_attached(cluster, id, node, is_attached, version=None):
    def devices():
        return {one["server_id"]: one["device"] for one in cluster.storage("GET", f"volumes/{id}")["attachments"]}

    path = f"servers/{node['id']}/os-volume_attachments"
    if is_attached:
        cluster.compute("POST", path, 200, version=version, volumeAttachment={"volumeId": id})
    else:
        cluster.compute("DELETE", f"{path}/{id}")
    wait_until(lambda: bool(devices().get(node["id"])) == is_attached, devices)
    assert cluster.storage("GET", f"volumes/{id}")["status"] == ("in-use" if devices() else "available")


def test_the_csi_driver_attaches_resizes_and_copies_a_volume(cluster):
    storage, id = cluster.storage, provision(cluster)
    set_attached(cluster, id, cluster.nodes[0], True)
    storage("POST", f"volumes/{id}/action", 202, version="3.42", **{"os-extend": {"new_size": 2}})
    storage.wait(f"volumes/{id}", status="in-use", size=2)
    values = {"volume_id": id, "name": "snapshot-1", "force": True, "metadata": {"csi.storage.k8s.io/name": "a"}}
    snapshot = storage("POST", "snapshots", 202, snapshot=values)["id"]
    storage.wait(f"snapshots/{snapshot}", status="available", size=2)
    assert [one["id"] for one in storage("GET", f"snapshots?name=snapshot-1&status=available&volume_id={id}")] == [
        snapshot
    ]
    backup = storage("POST", "backups", 202, version="3.51", backup=values | {"snapshot_id": snapshot})["id"]
    storage.wait(f"backups/{backup}", status="available", snapshot_id=snapshot)
    assert [one["id"] for one in storage("GET", "backups?name=snapshot-1")] == [backup]
    copies = [provision(cluster, size=3, **source) for source in ({"snapshot_id": snapshot}, {"source_volid": id})]
    storage.remove(f"snapshots/{snapshot}")
    storage("GET", f"snapshots/{backup}", 404)  # The driver then tries the ID as that of a backup.
    copies.append(provision(cluster, "3.51", size=2, backup_id=backup))
    set_attached(cluster, id, cluster.nodes[0], False)
    for path in (*(f"volumes/{one}" for one in (id, *copies)), f"backups/{backup}"):
        storage.remove(path)
    storage("POST", "volumes", 413, volume={"size": 1001})


def test_the_csi_driver_attaches_a_volume_to_two_nodes(cluster):
    id = provision(cluster, volume_type="shared")
    assert cluster.storage("GET", f"volumes/{id}")["multiattach"]
    for is_attached in (True, False):
        for node in cluster.nodes:
            set_attached(cluster, id, node, is_attached, "2.60")
    cluster.storage.remove(f"volumes/{id}")


@pytest.mark.full
def test_an_unreachable_cell_never_makes_kubernetes_delete_a_node(tree, cluster):
    node = cluster.nodes[1]
    with tree.cut("east"):
        assert cluster.compute("GET", f"servers/{node['id']}")["status"] in ("ACTIVE", "UNKNOWN")
        assert len(cluster.compute("GET", f"servers/detail?name=^{node['name']}$")) == 1
        cluster.compute("GET", f"servers/{uuid.uuid4()}", 503)
        for service, path in (
            (cluster.network, "ports"),
            (cluster.lbaas, "loadbalancers"),
            (cluster.storage, "volumes"),
        ):
            service("GET", f"{path}/{uuid.uuid4()}", 503 if cluster.region == "east" else 404)
