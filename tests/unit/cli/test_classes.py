"""A teacher's term: a class is made of a list, a student works with what was handed out, and all of it goes."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys

import pytest
import yaml

from nova0.cli.classes import class_list
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from tests.stock_client import clients_bin
from tests.unit.cli.test_up import box as box  # a fixture

LIST = "user,project,instances,expires\nalice,,1,\nbob,team,2,2999-01-01T00:00Z\nchloé,team,,\n"


@pytest.mark.parametrize(
    "saved",
    [
        LIST.replace(",", ";").replace("\n", "\r\n").encode("cp1252"),
        LIST.replace(",", "\t").encode("utf-16"),
        ("Operating systems,,,\n\n" + LIST.replace("user", " User Name ") + ",,,\n").encode("utf-8-sig"),
    ],
)
def test_a_list_is_read_as_spreadsheets_save_it(tmp_path, saved):
    (tmp_path / "plain").write_text(LIST)
    (tmp_path / "saved").write_bytes(saved)
    students = class_list.read(tmp_path / "saved").students
    assert students == class_list.read(tmp_path / "plain").students
    assert [(one.user, one.project) for one in students] == [("alice", "alice"), ("bob", "team"), ("chloé", "team")]


@pytest.mark.parametrize(
    ("row", "message"),
    [
        ("../x,,,", "user '../x'"),
        ("Alice,,,", "listed twice"),
        ("dan,,1.024,", "instances '1.024'"),
        ("dan,team,3,", "bob's row already sets this quota of project team to 2"),
        ("dan,,,01/02/2027", "not a valid expiry time"),
        ("dan,,1,024,", "expiry"),
        ("dan,,1,,more", "5 cells"),
    ],
)
def test_a_wrong_row_is_named(tmp_path, row, message):
    (tmp_path / "list").write_text(f"{LIST}{row}\n")
    with pytest.raises(Failure, match=f"line 5: .*{message}"):
        class_list.read(tmp_path / "list")


def signed_in(file, name: str) -> Cloud:
    entry = yaml.safe_load(file.read_text())["clouds"][name]
    cloud = Cloud(entry | {"cacert": str(file.parent / entry["cacert"].removeprefix("~/.config/openstack/"))})
    cloud.sign_in()
    return cloud


def use_all_of_networks(admin: Cloud, student: Cloud) -> None:
    """Her server gets a router with a route, a floating address, an exposed port and a VPN beside it."""

    def make(cloud: Cloud, path: str, name: str, **values) -> str:
        return cloud.post("network", path, {name: values})[name]["id"]

    outside = make(admin, "/networks", "network", **{"router:external": True})
    make(admin, "/subnets", "subnet", network_id=outside, cidr="203.0.113.0/24", ip_version=4)
    [port] = student.get("network", "/ports")["ports"]
    [fixed] = port["fixed_ips"]
    router = make(student, "/routers", "router", external_gateway_info={"network_id": outside})
    student.ask("PUT", "network", f"/routers/{router}/add_router_interface", json={"subnet_id": fixed["subnet_id"]})
    routes = [{"destination": "192.0.2.0/24", "nexthop": fixed["ip_address"]}]
    student.ask("PUT", "network", f"/routers/{router}", json={"router": {"routes": routes}})
    make(student, "/floatingips", "floatingip", floating_network_id=outside, port_id=port["id"])
    spare = student.post("network", "/ports", {"port": {"network_id": port["network_id"]}})["port"]
    forwarded = make(student, "/floatingips", "floatingip", floating_network_id=outside)
    target = {"internal_port_id": spare["id"], "internal_ip_address": spare["fixed_ips"][0]["ip_address"]}
    path = f"/floatingips/{forwarded}/port_forwardings"
    make(student, path, "port_forwarding", external_port=80, internal_port=80, **target)
    group = make(student, "/address-groups", "address_group", addresses=["192.0.2.1/32"])
    rule = {"security_group_id": port["security_groups"][0], "direction": "ingress", "remote_address_group_id": group}
    make(student, "/security-group-rules", "security_group_rule", **rule)
    make(admin, "/qos/policies", "policy", project_id=student.project_id)
    student.post("nova0", "/exposed-ports", {"exposed_port": {"server_id": port["device_id"], "port": 80}})
    student.post("nova0", "/vpns", {"vpn": {}})


def test_a_term(box, tmp_path):
    one, listed, out, home = box("lab1"), tmp_path / "os101.csv", tmp_path / "out", tmp_path / "alice"
    one.up("--public", "127.0.0.1")
    add = ("class", "add", str(listed), "--out", str(out), "--expires", "30d")
    listed.write_text(f"{LIST}demo,,,\n")
    assert "outside class os101: project demo, user demo" in one.run(*add, code=1).stderr and not out.exists()
    listed.write_text(LIST.replace("\n", ",2\n").replace("expires,2", "expires,gigabytes"))
    assert "3 users (3 new) in 2 projects" in one.run(*add).stdout
    assert "(0 new)" in one.run(*add).stdout
    assert {file.stat().st_mode & 0o777 for file in out.glob("*/*")} == {0o600}
    shutil.copytree(out / "alice", home / ".config/openstack")

    def student(command: str, typed: str = "", at=home) -> str:
        path = f"{os.path.dirname(sys.executable)}:{clients_bin()}:/usr/bin:/bin"
        env = {"HOME": str(at), "PATH": path, "NOVA0_STATE_PATH": str(at / "state")}
        done = subprocess.run(["/bin/sh", "-c", command], env=env, input=typed, capture_output=True, text=True, cwd="/")
        return done.stdout + done.stderr

    assert "web is ready at 10." in student("nova0 launch tiny web --expires 2h")
    assert "Quota exceeded for instances" in student("nova0 launch tiny more")
    password = (out / "alice/clouds.yaml").read_text().split("password: ")[1].split()[0]
    elsewhere = f". {out}/alice/openrc && openstack server list -f value -c Name"
    assert student(elsewhere, password + "\n", tmp_path / "another home").startswith("web\n")
    assert "web: expires at" in student("nova0 ps")
    assert "expires" not in student("nova0 expire web never >/dev/null; nova0 ps")
    rows = {row["user"]: row for row in one.json("class", "list")}
    assert rows["alice"]["servers"] == 1 and rows["alice"]["expires_at"] < "2999" < rows["bob"]["expires_at"]
    assert "is ready" in student("nova0 snapshot web kept >/dev/null && echo is ready")
    use_all_of_networks(signed_in(one.clouds, "nova0-admin"), signed_in(out / "alice/clouds.yaml", "nova0"))
    assert "creating" in student("openstack --os-cloud nova0 volume create --size 2 data")
    assert "quota is 2G" in student("openstack --os-cloud nova0 volume create --size 1 more")
    student("nova0 volume backup data full && nova0 volume backup data later --incremental")
    one.run("class", "expire", "os101", "now")
    assert "The user alice expired at" in student("nova0 ps")
    question = one.run("class", "rm", "os101", code=2).stderr
    assert "3 users, 2 projects, 1 servers, 1 volumes, 2 backups, 1 VPNs, 2 floating IPs" in question
    assert "2 networks" in question and "1 images" in question
    one.run("class", "rm", "os101", "--yes")
    assert sorted(row["name"] for row in one.json("manage", "project", "list")) == ["admin", "demo", "service"]
    assert one.json("class", "list") == [] and "is ready" in one.run("launch").stdout
