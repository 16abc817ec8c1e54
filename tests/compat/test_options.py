"""Verify that the deprecated options take effect and warn."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from oslo_config import cfg

import nova0.host.compute.compute_host
import nova0.processes.node_options  # noqa: F401  (These modules declare the options.)
from nova0 import config
from nova0.cli.main import main
from tests.machine import clean_environment


@pytest.fixture(autouse=True)
def fresh_configuration(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setattr(config, "_warned", set())
    yield
    config.CONF.reset()


def write(path: Path, *lines: str) -> str:
    path.write_text("\n".join(["[DEFAULT]", *lines, ""]))
    return str(path)


def test_network_carrier_in_a_file_selects_the_driver(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = write(tmp_path / "nova0.conf", "network_carrier = none")
    for _ in range(2):
        assert config.load([file], folders=[]).network_driver == "none"
    warning = f"nova0: warning: {file} sets the deprecated option network_carrier; use network_driver instead\n"
    assert capsys.readouterr() == ("", warning)


def test_network_carrier_in_a_configuration_directory_warns(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = write(tmp_path / "10-network.conf", "network_carrier = none")
    assert config.load([], folders=[str(tmp_path)]).network_driver == "none"
    assert f"{file} sets the deprecated option" in capsys.readouterr().err


def test_network_carrier_in_the_environment_overrides_a_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("NOVA0_NETWORK_CARRIER", "none")
    assert config.load([write(tmp_path / "nova0.conf", "network_driver = linux")], folders=[]).network_driver == "none"
    assert "the environment sets the deprecated option network_carrier" in capsys.readouterr().err


def test_different_values_under_both_names_are_refused(tmp_path: Path) -> None:
    file = write(tmp_path / "nova0.conf", "network_carrier = none", "network_driver = linux")
    with pytest.raises(cfg.Error, match="different values"):
        config.load([file], folders=[])


@pytest.mark.parametrize("in_file", ["door_port", "join_port"])
@pytest.mark.parametrize("variable", [None, "NOVA0_MESH__DOOR_PORT", "NOVA0_MESH__JOIN_PORT"])
def test_config_show_lists_the_join_port_under_both_names(
    in_file: str,
    variable: str | None,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    file = write(tmp_path / "nova0.conf", "[mesh]", f"{in_file} = 7801")
    expected = {"value": 7801, "from": file, "default": 0}
    if variable:
        monkeypatch.setenv(variable, "7802")
        expected |= {"value": 7802, "from": f"environment {variable}"}
    assert main(["config", "show", "--json", "--config-file", file]) == 0
    rows = {row.pop("option"): row for row in json.loads(capsys.readouterr().out)}
    assert rows["mesh.door_port"] == rows["mesh.join_port"] == expected
    assert config.CONF.mesh.door_port == expected["value"]


def test_join_port_overrides_door_port_in_the_same_source(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = write(tmp_path / "nova0.conf", "[mesh]", "join_port = 7801", "door_port = 7802")
    assert config.load([file], folders=[]).mesh.join_port == 7801
    monkeypatch.setenv("NOVA0_MESH__JOIN_PORT", "7803")
    monkeypatch.setenv("NOVA0_MESH__DOOR_PORT", "7804")
    assert config.load([file], folders=[]).mesh.join_port == 7803


@pytest.mark.parametrize("name", ["page", "web_ui"])
def test_both_names_disable_the_web_ui(name, tmp_path, capsys):
    file = write(tmp_path / "nova0.conf", "[api]", f"{name} = false")
    assert main(["config", "show", "--json", "--config-file", file]) == 0
    values = {row["option"]: row["value"] for row in json.loads(capsys.readouterr().out)}
    assert values["api.page"] is values["api.web_ui"] is config.CONF.api.web_ui is False


def test_an_invalid_door_port_is_reported_with_its_line(tmp_path: Path) -> None:
    file = write(tmp_path / "nova0.conf", "[mesh]", "door_port = many")
    with pytest.raises(cfg.Error, match="line 3: the value of door_port is not valid"):
        _ = config.load([file], folders=[]).mesh.join_port


# This program runs in a network namespace of its own, where it plays a guest. The gateway is built by nova0.
GUEST_READS_METADATA = """
from gevent import monkey; monkey.patch_all()
import socket, subprocess, sys, types
from pathlib import Path
from nova0 import config
from nova0.host.compute.compute_host import ComputeHost
from nova0.host.network import links
from nova0.host.network.gateway import Gateways
from nova0.host.network.namespace import Namespace
from nova0.objects.network.topology import METADATA, METADATA6, NetworkView, Subnet, Subnet6
from tests.unit.host.lab import an_instance

config.load([], folders=[])
view = NetworkView(
    id="11111111-1111-4111-8111-111111111111", name="n", revision=1, vni=7, mtu=1450, gateway_mac="fa:16:3e:00:00:01",
    subnets=(Subnet(cidr="10.99.0.0/24", gateway=None),), subnets6=(Subnet6(cidr="fd00:99::/64", gateway=None),),
)
def ip(words):
    subprocess.run(["ip", *words.split()], check=True)
ip(f"link add {view.bridge} up type bridge")
namespace = Namespace.made()
gateways = Gateways("lab1", "c", Path(sys.argv[1]), nat=False)
gateways.build(view, links.look("lab1", "c", uplinks="169.254.0.0/17", tunnels=False), namespace)
ip(f"addr add 10.99.0.5/24 dev {view.bridge}")
ip(f"addr add fe80::5/64 dev {view.bridge} nodad")
ip(f"route add {METADATA} dev {view.bridge}")
host = types.SimpleNamespace(host="lab1", bus=None, guests=types.SimpleNamespace(instance_at=lambda *_: an_instance(1)))
print(ComputeHost._metadata_server(host).serve(view.id, namespace)[1])
for address in (METADATA, f"{METADATA6}%{view.bridge}"):
    with socket.create_connection((address, 80), timeout=30) as connection:
        connection.sendall(b"GET /latest/meta-data/hostname HTTP/1.0\\r\\n\\r\\n")
        print(connection.makefile().read().split()[-1])
"""


@pytest.mark.root
def test_metadata_port_moves_the_listener_and_guests_still_use_port_80(tmp_path: Path) -> None:
    done = subprocess.run(
        ["unshare", "--net", sys.executable, "-c", GUEST_READS_METADATA, tmp_path],
        env={**clean_environment(tmp_path), "NOVA0_METADATA_PORT": "9775"},
        cwd=Path(__file__).parents[2],
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert done.stdout.split() == ["9775", "vm1", "vm1"], done.stderr
    assert "sets the deprecated option metadata_port" in done.stderr
