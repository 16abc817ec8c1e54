"""Shells, consoles and tunnels stay within the access that opened them, and end with it."""

import socket
import time
from urllib.parse import urlsplit

import gevent
import pytest
from msgspec.structs import replace
from served import Http
from test_consoles import address, ask, status
from test_consoles import stack as stack
from test_container_shell import _new_host as _new_host
from test_container_shell import path
from test_identity_delegation import by_credential
from test_tunnels import echo
from test_tunnels import guest as guest
from test_tunnels import server as server

from nova0 import config, websocket
from nova0.controller.api import sessions
from nova0.controller.api.http.server import listen
from nova0.controller.auth import tokens
from nova0.controller.compute.consoles.tokens import ConsoleTokenRow
from nova0.controller.db.compute_tables import InstanceRow
from nova0.objects import oci
from nova0.processes.api_ports import Place
from nova0.processes.api_workers.pool import Pool
from nova0.processes.api_workers.shared import Settings
from nova0.system.tasks import Tasks
from tests import stores
from tests.api.identity_requests import V3, member, role_id
from tests.viewers import Viewer
from tests.waiting import wait_until

pytestmark = pytest.mark.usefixtures("_new_host")


@pytest.fixture(scope="module")
def box(compute):
    return compute.boot("box")


@pytest.fixture
def owner(cloud, box, monkeypatch):
    """Return a member of a new project, which owns the system container `box`."""
    monkeypatch.setattr(sessions, "CHECK_INTERVAL_S", 0.02)
    http = member(cloud)
    convert(cloud, box, {}, project_id=http.project_id, locked_by=None)
    return http


def convert(cloud, uuid, properties, **columns):
    spec = cloud.services.store.read(lambda: InstanceRow.known("uuid", uuid).spec)
    spec = replace(spec, image=replace(spec.image, properties={"hw_vm_mode": "exe"} | properties))
    cloud.services.store.write(lambda: InstanceRow.change({"uuid": uuid}, spec=spec, **columns))


def open_exec(stack, url, token, server):
    connection = stack.enter_context(socket.create_connection(("127.0.0.1", urlsplit(url).port)))
    return websocket.connect(connection, "localhost", f"/nova0/v1/exec/{server}", {"X-Auth-Token": token})


def exec_status(stack, cloud, http, server):
    try:
        open_exec(stack, cloud.url, http.token, server).close()
    except websocket.Refused as refused:
        return refused.status
    return 101


def echoes(session):
    session.send(b"x")
    return session.recv() == b"x"


def assert_ended(session):
    with gevent.Timeout(20), pytest.raises(OSError, match="access to the server has ended"):
        session.recv()


def robot(cloud, owner, *rules, service="compute"):
    listed = [dict(zip(("method", "path"), rule.split(), strict=True), service=service) for rule in rules]
    return by_credential(cloud, owner, name=" ".join((service, *rules)), access_rules=listed)


def test_a_wildcard_for_get_opens_no_channel_and_reads_no_secret(cloud, owner, box, stack):
    guarded = (f"/nova0/v1/tunnel/{box}/22", f"/nova0/v1/servers/{box}/application/secrets")
    for rules in (["GET /**"], ["GET /nova0/v1/**"], ["GET /nova0/v1/*/*"], ["GET /**", "POST /v2.1/**"], ["POST /**"]):
        limited = robot(cloud, owner, *rules)
        assert exec_status(stack, cloud, limited, box) == 401, rules
        assert [limited.get(one).status_code for one in guarded] == [401, 401], rules
    reader = robot(cloud, owner, "GET /**", "HEAD /**")
    assert reader.get(f"/v2.1/servers/{box}").status_code == 200
    assert "names 'secrets'" in reader.get(guarded[1]).text
    assert reader.session.head(cloud.url + guarded[1], headers={"X-Auth-Token": reader.token}).status_code == 401
    for rules in (["GET /nova0/v1/exec/*"], ["GET /**", "POST /**"]):
        assert exec_status(stack, cloud, robot(cloud, owner, *rules), box) == 101, rules


@pytest.mark.parametrize(
    ("service", "target"),
    [
        ("key-manager", "/key-manager/v1/secrets/0/payload"),
        ("dns", "/dns/v2/tsigkeys"),
        ("volume", "/volume/v3/backups/0/export_record"),
    ],
)
def test_a_wildcard_allows_the_reads_of_openstacks_own_apis(cloud, owner, service, target):
    limited = by_credential(cloud, owner, access_rules=[{"service": service, "method": "GET", "path": "/**"}])
    assert limited.get(target).status_code in (403, 404)  # An access rule refuses with 401.


def test_an_inventory_with_the_admin_role_gets_no_variables_of_a_container(cloud, owner, box):
    convert(cloud, box, {oci.CONFIG_PROPERTY: "{}"}, user_data="c2VjcmV0")
    shown = [
        http.get(f"/v2.1/servers/{box}", version="2.3").json()["server"]["OS-EXT-SRV-ATTR:user_data"]
        for http in (cloud.admin, robot(cloud, cloud.admin, "GET /**"))
    ]
    assert shown == ["c2VjcmV0", None]


def demote(cloud, http):
    roles = f"{V3}/projects/{http.project_id}/users/{http.user_id}/roles"
    cloud.admin.put(f"{roles}/{role_id(cloud, 'reader')}", None)
    return cloud.admin.delete(f"{roles}/{role_id(cloud, 'member')}")


def delete_credential(cloud, http):
    listed = f"{V3}/users/{http.user_id}/application_credentials"
    return cloud.admin.delete(f"{listed}/{cloud.admin.get(listed).json()['application_credentials'][0]['id']}")


ENDINGS = {
    "user disabled": lambda cloud, http: cloud.admin.patch(f"{V3}/users/{http.user_id}", {"user": {"enabled": False}}),
    "user deleted": lambda cloud, http: cloud.admin.delete(f"{V3}/users/{http.user_id}"),
    "role removed": demote,
    "project disabled": lambda cloud, http: cloud.admin.patch(
        f"{V3}/projects/{http.project_id}", {"project": {"enabled": False}}
    ),
    "credential deleted": delete_credential,
    "token revoked": lambda cloud, http: http.delete(f"{V3}/auth/tokens", headers={"X-Subject-Token": http.token}),
}


@pytest.mark.parametrize("ending", ENDINGS)
def test_sessions_and_urls_end_with_the_access(cloud, compute, owner, box, stack, ending):
    http = by_credential(cloud, owner) if ending == "credential deleted" else owner
    urls = [http.post(path(box), None).json()["url"], address(http, box)]
    unused = http.post(path(box), None).json()["url"]
    session, bystander = (open_exec(stack, cloud.url, one.token, box) for one in (http, cloud.admin))
    for url in urls:
        stack.enter_context(Viewer(url))
    assert echoes(session) and len(compute.host.consoles.slots.taken) == 4
    assert ENDINGS[ending](cloud, http).status_code in (200, 204)
    assert [status(url) for url in (*urls, unused)] == [401] * 3
    assert_ended(session)
    wait_until(lambda: len(compute.host.consoles.slots.taken) == 1)
    assert echoes(bystander)


def test_a_tunnel_ends_with_the_access(cloud, compute, owner, server, guest, stack):
    cloud.services.store.write(lambda: InstanceRow.change({"uuid": server}, project_id=owner.project_id))
    stack.callback(
        cloud.services.store.write, lambda: InstanceRow.change({"uuid": server}, project_id=cloud.demo.project_id)
    )
    connection = stack.enter_context(socket.create_connection(("127.0.0.1", urlsplit(cloud.url).port)))
    target = f"/nova0/v1/tunnel/{server}/{guest(echo)}"
    tunnel = websocket.connect(connection, "localhost", target, {"X-Auth-Token": owner.token})
    assert echoes(tunnel)
    demote(cloud, owner)
    assert_ended(tunnel)


def test_a_former_administrator_loses_the_shell_in_another_project(cloud, owner, box, stack):
    other = member(cloud)
    grant = f"{V3}/projects/{other.project_id}/users/{other.user_id}/roles/{role_id(cloud, 'admin')}"
    cloud.admin.put(grant, None)
    session = open_exec(stack, cloud.url, other.token, box)
    cloud.admin.delete(grant)
    assert_ended(session)


def test_a_shell_outlives_its_token(cloud, owner, box, stack, monkeypatch):
    claims = cloud.services.tokens.open(owner.token)
    token = cloud.services.tokens.sealed(replace(claims, expires_at=time.time() + 2))
    session, checks = open_exec(stack, cloud.url, token, box), []
    wait_until(lambda: Http(cloud.url, token).get(path(box)).status_code == 401)
    monkeypatch.setattr(sessions, "look_up", lambda claims: checks.append(claims) or tokens.look_up(claims))
    wait_until(lambda: len(checks) > 2)
    assert echoes(session)


def test_a_session_in_an_api_worker_ends_too(cloud, owner, box, stack):
    config.load([])
    listener, folder = listen("127.0.0.1", 0), cloud.services.state_dir
    url, store = f"http://127.0.0.1:{listener.getsockname()[1]}", stores.location(folder / "store.sqlite")
    settings = Settings(count=1, store=store, state_dir=folder, public_url=url, places=[Place("", 0, None)])
    pool = Pool(cloud.services, [listener], settings, Tasks())
    stack.callback(pool.stop)
    pool.start()
    session = open_exec(stack, url, owner.token, box)
    assert echoes(session)
    demote(cloud, owner)
    assert_ended(session)


def test_a_shell_url_of_an_earlier_release_is_refused(cloud, owner, box, stack):
    urls = [owner.post(path(box), None).json()["url"], address(owner, box)]
    cloud.services.store.write(lambda: ConsoleTokenRow.update(access=None).execute())
    assert [status(url) for url in urls] == [401, 101]


def test_a_locked_server_refuses_members_who_have_no_key(cloud, compute, owner, box, stack):
    early = owner.post(path(box), None).json()["url"]
    assert cloud.admin.post(f"/v2.1/servers/{box}/action", {"lock": None}).status_code == 202
    assert "is locked" in owner.get(path(box)).text and owner.post(path(box), None).status_code == 409
    assert exec_status(stack, cloud, owner, box) == status(early) == 409
    assert exec_status(stack, cloud, cloud.admin, box) == status(cloud.admin.post(path(box), None).json()["url"]) == 101
    login_prompt = address(owner, box)
    assert status(login_prompt) == 101
    convert(cloud, box, {oci.CONFIG_PROPERTY: "{}"})  # The console of an OCI container is a shell.
    assert ask(owner, box, "serial").status_code == status(login_prompt) == 409
