"""What tests of the Network API ask for again and again, and how they look at a refusal."""

import uuid

from nova0.controller.db.network_tables import PortRow
from nova0.controller.network import facade
from nova0.objects import fields

V2 = "/network/v2.0"


def make_network(http, name="net", **more):
    answer = http.post(V2 + "/networks", {"network": {"name": name, **more}})
    assert answer.status_code == 201, answer.text
    return answer.json()["network"]


def make_subnet(http, network, cidr="10.20.0.0/24", **more):
    body = {"subnet": {"network_id": network["id"], "cidr": cidr, "ip_version": 4, **more}}
    answer = http.post(V2 + "/subnets", body)
    assert answer.status_code == 201, answer.text
    return answer.json()["subnet"]


def make_port(http, network, **more):
    answer = http.post(V2 + "/ports", {"port": {"network_id": network["id"], **more}})
    assert answer.status_code == 201, answer.text
    return answer.json()["port"]


def refused(answer, code, word):
    assert answer.status_code == code, answer.text
    assert word in answer.json()["NeutronError"]["message"], answer.text


def make_external(admin, cidr, **more):
    """An external network with one subnet."""
    network = make_network(admin, f"outside {cidr}", **{"router:external": True}, **more)
    make_subnet(admin, network, cidr)
    return network


def make_router(http, outside=None, *subnets, **more):
    """With a gateway on that network, and interfaces in these subnets."""
    gateway = {"external_gateway_info": {"network_id": outside["id"]}} if outside else {}
    answer = http.post(V2 + "/routers", {"router": gateway | more})
    assert answer.status_code == 201, answer.text
    router = answer.json()["router"]
    for subnet in subnets:
        answer = http.put(f"{V2}/routers/{router['id']}/add_router_interface", {"subnet_id": subnet["id"]})
        assert answer.status_code == 200, answer.text
    return router


def make_floating(http, outside, **more):
    answer = http.post(V2 + "/floatingips", {"floatingip": {"floating_network_id": outside["id"], **more}})
    assert answer.status_code == 201, answer.text
    return answer.json()["floatingip"]


def make_inside(http, cidr):
    """A network, and its one subnet."""
    network = make_network(http, f"inside {cidr}")
    return network, make_subnet(http, network, cidr)


def refused_as(answer, code, kind):
    """With that type of Neutron's."""
    assert answer.status_code == code, answer.text
    assert answer.json()["NeutronError"]["type"] == kind, answer.text


def host_view(cloud, port):
    """Its network as a host gets it that runs a guest with this port; it is one that hosts take."""

    def closure():
        server = PortRow.known("id", port["id"]).device_id or str(uuid.uuid4())
        PortRow.change({"id": port["id"]}, device_id=server, device_owner="compute:nova")
        facade.bind(server, "lab9")
        return facade.view(port["network_id"], "lab9")

    return fields.checked(cloud.store.write(closure))
