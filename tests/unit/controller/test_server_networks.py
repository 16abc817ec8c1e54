"""The network service as the conductor uses it: a server's ports from its boot to its end."""

from gevent import monkey

monkey.patch_all()

import contextlib  # noqa: E402
import sqlite3  # noqa: E402

import pytest  # noqa: E402

from nova0.controller.context import RequestContext  # noqa: E402
from nova0.controller.db.backends import factory  # noqa: E402
from nova0.controller.db.compute_tables import HostRow, InstanceRow  # noqa: E402
from nova0.controller.db.migrations import (  # noqa: E402
    dialects,
    runner,
)
from nova0.controller.db.network_tables import (  # noqa: E402
    FixedAddressRow,
    NetworkRow,
    PortBindingRow,
    PortRow,
    SecurityGroupRow,
    SecurityGroupRuleRow,
    SubnetRow,
)
from nova0.controller.db.operation_tables import FactRow  # noqa: E402
from nova0.controller.db.sql.connection import DATABASE  # noqa: E402
from nova0.controller.errors import ApiError  # noqa: E402
from nova0.controller.network import (  # noqa: E402
    addresses,
    allocation,
    facade,
    server_ports,
)
from nova0.controller.network.views import carried_by  # noqa: E402
from nova0.objects.flavor import Flavor  # noqa: E402
from nova0.objects.network.topology import FixedIpv4  # noqa: E402
from nova0.objects.server_spec import ServerSpec  # noqa: E402
from tests import stores  # noqa: E402

pytestmark = pytest.mark.quick

SPEC = ServerSpec(flavor=Flavor(flavor_id="1", name="f", vcpus=1, memory_mb=512, root_gb=1))
DEMO = RequestContext(request_id="req-1", project_id="p", roles=frozenset({"member", "reader"}))


@pytest.fixture(scope="module")
def opened(tmp_path_factory):
    store = stores.open_store(tmp_path_factory.mktemp("networks") / "store.sqlite")
    yield store
    store.close()


@pytest.fixture
def store(opened):
    tables = (InstanceRow, NetworkRow, SubnetRow, PortRow, FixedAddressRow, SecurityGroupRow, SecurityGroupRuleRow)
    opened.write(lambda: [table.delete().execute() for table in tables])
    return opened


def network(cidr="10.1.0.0/24", project_id="p", **values):
    from ipaddress import IPv4Network

    row = allocation.network(name="net", project_id=project_id, **values)
    SubnetRow.create(
        network_id=row.id,
        project_id=project_id,
        cidr=cidr,
        gateway_ip=addresses.default_gateway(IPv4Network(cidr)),
        allocation_pools=addresses.default_pools(IPv4Network(cidr), addresses.default_gateway(IPv4Network(cidr))),
        dns_nameservers=["9.9.9.9"],
    )
    return row


def server(name="vm", **values):
    return InstanceRow.create(
        **{"name": name, "hostname": name, "project_id": "p", "user_id": "u", "vm_state": "building", "spec": SPEC}
        | {"reservation_id": "r"}
        | values
    )


@pytest.mark.covers("S296", "S371")
def test_a_server_gets_its_ports_once_however_often_it_asks(store):
    net, vm = store.write(lambda: (network(), server()))
    first = store.write(lambda: facade.allocate(vm, [{"uuid": net.id}, {"uuid": net.id}]))
    again = store.write(lambda: facade.allocate(vm, [{"uuid": net.id}, {"uuid": net.id}]))
    assert [row.id for row in first] == [row.id for row in again]
    ports = store.read(lambda: facade.ports_of(vm.uuid))
    assert [port.ip for port in ports] == ["10.1.0.2", "10.1.0.3"]
    assert ports[0].addresses == (
        FixedIpv4(ip="10.1.0.2", prefix_length=24, gateway="10.1.0.1", dns=("9.9.9.9",), dhcp=True),
    )
    assert ports[0].hostname == "vm"


@pytest.mark.covers("S301")
def test_a_port_carries_the_default_groups_rules(store):
    net = store.write(network)
    one, two = store.write(lambda: (server("one"), server("two")))
    store.write(lambda: (facade.allocate(one, [{"uuid": net.id}]), facade.allocate(two, [{"uuid": net.id}])))
    [port] = store.read(lambda: facade.ports_of(one.uuid))
    ingress = [rule for rule in port.rules if rule.direction == "ingress" and rule.ethertype == "IPv4"]
    assert [rule.remotes for rule in ingress] == [("10.1.0.2", "10.1.0.3")]
    assert not any(rule.any_remote for rule in ingress)
    assert all(rule.any_remote for rule in port.rules if rule.direction == "egress")


@pytest.mark.covers("S171")
def test_release_frees_everything_and_keeps_a_users_own_port(store):
    def closure():
        net, vm = network("10.2.0.0/29"), server()
        mine = allocation.port(net, project_id="p")
        facade.allocate(vm, [{"port": mine.id}, {"uuid": net.id}])
        facade.bind(vm.uuid, "lab1")
        return net, vm, mine

    _, vm, mine = store.write(closure)
    for _ in range(2):
        store.write(lambda: facade.release(vm.uuid))
    [left] = store.read(lambda: list(PortRow.select()))
    assert (left.id, left.device_id, left.status) == (mine.id, "", "DOWN")
    assert not store.read(PortBindingRow.select().exists)
    assert store.read(lambda: [row.port_id for row in FixedAddressRow.select()]) == [mine.id]


def test_a_used_up_network_says_so_and_leaves_nothing_behind(store):
    net = store.write(lambda: network("10.3.0.0/30"))
    one, two = store.write(lambda: (server("one"), server("two")))
    store.write(lambda: facade.allocate(one, [{"uuid": net.id}]))
    with pytest.raises(ApiError, match=r"10\.3\.0\.0/30 is exhausted"):
        store.write(lambda: facade.allocate(two, [{"uuid": net.id}]))
    assert store.read(lambda: PortRow.select().count()) == 1


def test_hosts_know_every_address_of_a_port_in_its_order(store):
    def closure():
        net, vm = network(), server()
        port = allocation.port(net, project_id="p", fixed=[{"ip_address": one} for one in ["10.1.0.9", None]])
        facade.allocate(vm, [{"port": port.id}])
        facade.bind(vm.uuid, "lab1")
        return net, vm

    net, vm = store.write(closure)
    [port] = store.read(lambda: facade.ports_of(vm.uuid))
    view = store.read(lambda: facade.view(net.id, "lab1"))
    assert port.ipv4 == ("10.1.0.9", "10.1.0.2") == view.ports[0].ipv4 == view.neighbours[0].addresses


def test_a_view_has_the_hosts_ports_and_every_neighbour(store):
    net = store.write(network)
    one, two = store.write(lambda: (server("one"), server("two")))

    def closure():
        for host, address in tunnels.items():
            state = {"host": host, "tunnel_address": address}
            HostRow.create(host=host, state=state, vcpus=1, memory_mb=1, disk_gb=1)
        for vm, host in ((one, "lab1"), (two, "lab2")):
            facade.allocate(vm, [{"uuid": net.id}])
            facade.bind(vm.uuid, host)

    tunnels = {"lab1": "192.0.2.1", "lab2": "192.0.2.2"}
    store.write(closure)
    [view] = store.read(lambda: facade.views_for("lab1"))
    assert [port.hostname for port in view.ports] == ["one"]
    assert {(each.host, each.tunnel_address) for each in view.neighbours} == set(tunnels.items())
    assert view.gateway_mac == store.read(lambda: facade.view(net.id, "lab2")).gateway_mac
    assert store.read(lambda: facade.views_for("lab3")) == []


def test_every_change_raises_the_revision(store):
    net, vm = store.write(lambda: (network(), server()))
    seen = [net.revision]

    def step(closure):
        store.write(closure)
        seen.append(store.read(lambda: NetworkRow.get(NetworkRow.id == net.id).revision))

    step(lambda: facade.allocate(vm, [{"uuid": net.id}]))
    step(lambda: facade.bind(vm.uuid, "lab1"))
    step(lambda: facade.bind(vm.uuid, None))
    step(lambda: facade.release(vm.uuid))
    assert seen == sorted(set(seen))


@pytest.mark.covers("S184")
def test_networks_that_name_a_servers_groups_hear_of_it(store):
    near, far = store.write(lambda: (network(), network("10.5.0.0/24")))
    one, two = store.write(lambda: (server("one"), server("two")))
    store.write(lambda: (facade.allocate(one, [{"uuid": near.id}]), facade.allocate(two, [{"uuid": far.id}])))
    before = store.read(lambda: NetworkRow.get(NetworkRow.id == far.id).revision)
    assert store.read(lambda: facade.affected_networks(one.uuid)) == sorted([near.id, far.id])
    store.write(lambda: facade.release(one.uuid))
    assert store.read(lambda: NetworkRow.get(NetworkRow.id == far.id).revision) > before
    [port] = store.read(lambda: facade.ports_of(two.uuid))
    assert {remote for rule in port.rules for remote in rule.remotes} == {port.ip}


def test_a_port_is_active_only_once_wired(store):
    net, vm = store.write(lambda: (network(), server()))
    store.write(lambda: (facade.allocate(vm, [{"uuid": net.id}]), facade.bind(vm.uuid, "lab1")))
    assert store.read(lambda: facade.rows_of(vm.uuid))[0].status == "DOWN"
    store.write(lambda: facade.activate(vm.uuid))
    assert store.read(lambda: facade.rows_of(vm.uuid))[0].status == "ACTIVE"


@pytest.mark.covers("S307")
def test_requests_are_checked_in_neutrons_words(store):
    def closure():
        net, other = network(), network("10.9.0.0/24", project_id="theirs")
        bare = allocation.network(name="bare", project_id="p")
        port = allocation.port(net, project_id="p")
        used = allocation.port(net, project_id="p", device_id="somebody")
        return net, other, bare, port, used

    net, other, bare, port, used = store.write(closure)

    def check(requested, count=1):
        return store.read(lambda: facade.validate_request(DEMO, requested, count))

    assert check("none") == "none"
    assert check("auto") == check(None) == check([]) == [{"uuid": net.id}]
    assert check([{"port": port.id, "uuid": net.id, "tag": "t"}]) == [{"port": port.id, "tag": "t"}]
    assert check([{"uuid": net.id, "fixed_ip": "10.1.0.200"}]) == [{"uuid": net.id, "fixed_ip": "10.1.0.200"}]
    for requested, count, words in (
        ([{"uuid": other.id}], 1, "could not be found"),
        ([{"uuid": bare.id}], 1, "requires a subnet"),
        ([{"uuid": net.id, "fixed_ip": "10.7.0.1"}], 1, "not a valid IP"),
        ([{"uuid": net.id, "fixed_ip": "10.1.0.2"}], 1, "already in use"),
        ([{"uuid": net.id, "fixed_ip": "10.1.0.99"}], 2, "several servers"),
        ([{"uuid": net.id}], 1000, "No more fixed IP"),
        ([{"port": "nonsense"}], 1, "could not be found"),
        ([{"port": used.id}], 1, "still in use"),
        ([{"port": port.id}], 2, "single configured port"),
        ([{"port": port.id}, {"port": port.id}], 1, "twice"),
        ([{}], 1, "uuid or port"),
    ):
        with pytest.raises(ApiError, match=words):
            check(requested, count)
    store.write(lambda: network("10.10.0.0/24"))
    with pytest.raises(ApiError, match="Multiple possible networks"):
        check(None)


def test_ports_made_together_get_an_address_each(store):
    """In one transaction, which reads what is in use once."""

    def closure():
        net, known = network(), {}
        return [allocation.port(net, project_id="p", known=known).id for _ in range(3)]

    ids = store.write(closure)
    given = store.read(lambda: {row.port_id: row.ip_address for row in FixedAddressRow.select()})
    assert [given[one] for one in ids] == ["10.1.0.2", "10.1.0.3", "10.1.0.4"]


def test_a_port_that_a_server_has_is_no_other_servers(store):
    def closure():
        net = network()
        return allocation.port(net, project_id="p"), server("one"), server("two")

    port, one, two = store.write(closure)
    store.write(lambda: server_ports.allocate(one, [{"port": port.id}]))
    with pytest.raises(ApiError, match=f"in use by {one.uuid}"):
        store.write(lambda: server_ports.allocate(two, [{"port": port.id}]))
    assert store.read(lambda: PortRow.get().device_id) == one.uuid


def test_a_number_on_the_wire_that_is_in_use_is_passed_over(store):
    """As after the last number, when they begin again."""
    first = store.write(lambda: allocation.network(project_id="p"))
    store.write(lambda: FactRow.update(value=first.vni).where(FactRow.name == "next_vni").execute())
    assert store.write(lambda: allocation.network(project_id="p")).vni == first.vni + 1


def test_numbers_on_the_wire_are_not_used_again_at_once(store):
    first = store.write(lambda: allocation.network(project_id="p"))
    store.write(first.delete_instance)
    second = store.write(lambda: allocation.network(project_id="p"))
    assert second.vni == first.vni + 1
    assert second.gateway_mac == allocation.gateway_mac(second.id) != first.gateway_mac


def carrying(group):
    return {row.id for row in PortRow.select().where(PortRow.security_groups.has(group))}


def test_ports_are_found_by_their_groups_whatever_is_done_to_them(store):
    def closure():
        net = network()
        one = allocation.port(net, project_id="p", security_groups=["g1", "g2"])
        two = allocation.port(net, project_id="p", security_groups=["g2", "g2"])
        assert (carrying("g1"), carrying("g2")) == ({one.id}, {one.id, two.id})
        one.security_groups = ["g3"]
        one.save()
        assert (carrying("g1"), carrying("g2"), carrying("g3")) == (set(), {two.id}, {one.id})
        one.name = "other"
        one.save()
        PortRow.update(security_groups=[]).where(PortRow.id == two.id).execute()
        assert (carrying("g2"), carrying("g3")) == (set(), {one.id})
        PortRow.delete().execute()
        assert not DATABASE.rows("SELECT 1 FROM port_security_groups")

    store.write(closure)


def after_the_upgrade(path, schema, ports, question):
    """What a store with these ports, made by the first `schema` migrations, answers after the others."""
    base = sqlite3.connect(path)
    for number, file in runner.numbered():
        if number <= schema:
            base.executescript(";".join(dialects.statements(file.read_text(), "sqlite")))
            base.execute(f"PRAGMA user_version = {number}")
    needed = {row[1]: "" for row in base.execute("PRAGMA table_info('port')") if row[3]}
    for port in ports:
        columns = needed | {"mac_address": port["id"]} | port
        names = ", ".join(f'"{name}"' for name in columns)
        base.execute(f"INSERT INTO port ({names}) VALUES ({', '.join('?' * len(columns))})", list(columns.values()))
    base.commit()
    base.close()
    migrated = factory.connect(path, write=True)
    runner.run(migrated)
    found = migrated.execute_sql(question).fetchall()
    migrated.close()
    return found


def test_a_store_of_an_earlier_version_learns_the_groups_of_its_ports(tmp_path):
    ports = [{"id": "p1", "security_groups": '["g1","g2"]'}]
    question = "SELECT key, owner FROM port_security_groups ORDER BY key"
    assert after_the_upgrade(tmp_path / "old.sqlite", 3, ports, question) == [("g1", "p1"), ("g2", "p1")]


def test_a_store_of_an_earlier_version_learns_where_its_ports_are(tmp_path):
    ports = [{"id": id, "host": host, "security_groups": "[]"} for id, host in (("p1", "lab1"), ("p2", None))]
    question = "SELECT port_id, host, active FROM port_binding"
    assert after_the_upgrade(tmp_path / "old.sqlite", 11, ports, question) == [("p1", "lab1", 1)]


@pytest.fixture
def moving(store):
    """A server on lab1 beside another on lab3, on one network."""

    def closure():
        net, vm, other = network(), server("moves"), server("stays")
        for one, host in ((vm, "lab1"), (other, "lab3")):
            facade.allocate(one, [{"uuid": net.id}])
            facade.bind(one.uuid, host)
        return net.id, vm.uuid

    return store.write(closure)


def test_a_second_host_builds_a_port_before_frames_go_there(store, moving):
    net, vm = moving
    revisions = []

    def seen():
        """By host: the servers whose ports it builds; and where all of them send the frames of the one that moves."""
        views = {host: store.read(lambda host=host: facade.view(net, host)) for host in ("lab1", "lab2", "lab3")}
        [port] = store.read(lambda: facade.ports_of(vm))
        [there] = {one.host for view in views.values() for one in view.neighbours if one.mac == port.mac}
        assert all(len(view.neighbours) == 2 for view in views.values())
        revisions.append(views["lab1"].revision)
        carried = [host for host in views if store.read(lambda host=host: carried_by(host)) == [net]]
        assert carried == [host for host, view in views.items() if view.ports]
        return [[port.hostname for port in view.ports] for view in views.values()], there

    assert seen() == ([["moves"], [], ["stays"]], "lab1")
    store.write(lambda: facade.prepare_binding(vm, "lab2", 2))
    assert seen() == ([["moves"], ["moves"], ["stays"]], "lab1")
    store.write(lambda: facade.activate_binding(vm, "lab2"))
    assert seen() == ([["moves"], ["moves"], ["stays"]], "lab2")
    store.write(lambda: facade.activate_binding(vm, "lab1"))  # the way back
    assert seen() == ([["moves"], ["moves"], ["stays"]], "lab1")
    store.write(lambda: facade.activate_binding(vm, "lab2"))
    assert seen()[1] == "lab2"
    store.write(lambda: facade.drop_binding(vm, "lab1"))
    assert seen() == ([[], ["moves"], ["stays"]], "lab2")
    assert revisions == sorted(set(revisions)), "hosts hear of each change"
    for again in (
        lambda: facade.prepare_binding(vm, "lab2", 2),
        lambda: facade.activate_binding(vm, "lab2"),
        lambda: facade.drop_binding(vm, "lab1"),
        lambda: facade.bind(vm, "lab2"),
    ):
        store.write(again)
    seen()
    assert revisions[-1] == revisions[-2], "asked again, each does nothing more"


def test_a_port_goes_to_no_host_that_was_not_prepared_and_leaves_none_where_it_is_active(store, moving):
    _, vm = moving
    with pytest.raises(ApiError, match="no binding on host lab2"):
        store.write(lambda: facade.activate_binding(vm, "lab2"))
    with pytest.raises(ApiError, match="active on host lab1"):
        store.write(lambda: facade.drop_binding(vm, "lab1"))


@pytest.mark.once
def test_of_two_transactions_that_make_a_port_active_one_is_refused(store, moving):
    """The second read before the first was committed, as another controller may."""
    _, vm = moving
    store.write(lambda: [facade.prepare_binding(vm, host, 2) for host in ("lab2", "lab4")] and None)
    [port] = store.read(lambda: facade.ports_of(vm))
    with contextlib.closing(sqlite3.connect(store.path)) as other:
        question = "SELECT host FROM port_binding WHERE port_id = ? AND active"
        [(before,)] = other.execute(question, (port.id,)).fetchall()
        store.write(lambda: facade.activate_binding(vm, "lab2"))
        other.execute("UPDATE port_binding SET active = 0 WHERE port_id = ? AND host = ?", (port.id, before))
        with pytest.raises(sqlite3.IntegrityError):
            other.execute("UPDATE port_binding SET active = 1 WHERE port_id = ? AND host = 'lab4'", (port.id,))
        other.rollback()
        assert other.execute(question, (port.id,)).fetchall() == [("lab2",)]
