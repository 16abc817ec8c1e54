"""The commands for secrets, firewall rules and volume snapshots, and the message of each API's refusal."""

import json
import shlex

import pytest

from nova0.cli import main
from nova0.cli.cloud import clouds, key_manager
from nova0.cli.cloud.cloud import LOGIN_KEY, Cloud
from nova0.cli.cloud.http_client import HttpClient
from nova0.cli.failure import Failure
from nova0.controller.specs import registry
from tests.ports import free_port
from tests.unit.cli.test_everyday import demo as demo
from tests.unit.cli.test_everyday import own_rules
from tests.unit.cli.test_everyday import started as started

# Each API refuses its command, and puts the message at this path of the body.
REFUSALS = {
    "compute": (f"rename web {'x' * 300}", "badRequest message"),
    "dns": ("dns create lan", "message"),
    "identity": ("sso show none", "error message"),
    "image": (f"image add disk.raw --name {'x' * 300}", "error message"),
    "key-manager": ("secret create empty /dev/null", "description"),
    "load-balancer": ("balancer create front web --port 80 --port 80", "faultstring"),
    "network": ("firewall add --group default 22", "NeutronError message"),
    "volume": ("volume create huge 999999", "overLimit message"),
}


@pytest.fixture
def nova0(started, tmp_path, monkeypatch, capsysbinary):
    """Run a command line in this process. Return the document with --json, and otherwise the output."""
    started.reset()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("NOVA0_STATE_PATH", str(tmp_path / "state"))
    monkeypatch.setenv("OS_CLIENT_CONFIG_FILE", started.environment["OS_CLIENT_CONFIG_FILE"])

    def run(line, code=0):
        status, (out, err) = main.main(shlex.split(line)), capsysbinary.readouterr()
        assert status == code, out + err
        return (
            json.loads(out)
            if "--json" in line
            else out
            if "--payload" in line
            else " ".join((out + err).decode().split())
        )

    return run


@pytest.mark.parametrize("api", sorted(registry.apis().keys() - {"mesh", "orchestration", "placement"}))
def test_a_command_prints_the_message_of_each_api(api, nova0, monkeypatch, tmp_path):
    """No command calls the three other APIs, whose formats test_api_errors.py covers."""

    def record(client, method, url, **more):
        if (answer := request(client, method, url, **more)).status_code >= 400:
            refused.append((url, answer.json()))
        return answer

    (line, keys), request, refused = REFUSALS[api], HttpClient.request, []
    (tmp_path / "disk.raw").write_bytes(bytes(1 << 20))
    nova0("launch tiny web")
    monkeypatch.setattr(HttpClient, "request", record)
    printed = nova0(line, 1)
    url, message = refused[0]
    for key in keys.split():
        message = message[key]
    assert registry.apis()[api].mounts[0].path in url and " " in message and message.rstrip(".") in printed


def test_a_secret_keeps_its_bytes(nova0, demo, tmp_path, monkeypatch):
    (tmp_path / "key").write_bytes(data := bytes(range(256)))
    for number in range(100):
        key_manager.store(demo, str(number), b"x")
    made = nova0("secret create key key --json")
    assert "already exists" in nova0("secret create key key", 1)
    assert made["id"] in nova0("secret list") and made["secret_ref"] in nova0("secret show key")
    assert nova0(f"secret show {made['secret_ref']} --payload") == data
    with monkeypatch.context() as patch:
        patch.setattr("sys.stdout.isatty", lambda: True)
        assert b"\x1b" not in (shown := nova0("secret show key --payload")) and b"ABC" in shown
    assert "nothing was deleted" in nova0("secret rm key other --yes", 1) and "--yes" in nova0("secret rm key", 2)
    assert nova0("secret delete key --yes --json") == {"removed": [made["id"]]}
    assert len(nova0("secret ls --json")) == 100


def test_a_firewall_rule_applies_to_one_server_or_to_a_group(nova0, demo):
    for name in ("web", "db"):
        nova0(f"launch tiny {name}")
    id = nova0("firewall add web 8000-8080/udp --from 2001:db8::1 --json")["id"]
    nova0("firewall add --group default icmp --from 192.0.2.7/24")
    assert list(own_rules(demo).values()) == [[(8000, "2001:db8::1/128")]]
    assert f"{id[:8]} server web ingress 8000-8080/udp 2001:db8::1/128" in nova0("firewall list web")
    assert "group default ingress icmp 192.0.2.0/24" in (other := nova0("firewall list db")) and id[:8] not in other
    for wrong in ("90-80", "80/icmp", "0", "80 --from lan"):
        nova0(f"firewall add web {wrong}", 2)
    assert "nothing was deleted" in nova0(f"firewall rm {id} 443", 1)
    assert "deleted from server web" in nova0(f"firewall rm {id[:8]}") and id[:8] not in nova0("firewall list")


def test_volume_snapshots_are_listed_and_deleted_unless_a_volume_has_the_name_of_the_verb(nova0):
    for name in ("data", "logs"):
        nova0(f"volume create {name} 1")
        nova0(f"volume snapshot create {name} monday")
    assert nova0("volume snapshot list").count("monday") == 2 and "logs" not in nova0("volume snapshot list data")
    assert "2 snapshots are named" in nova0("volume snapshot rm monday --yes", 1)
    nova0("volume snapshot rm monday --volume data --yes")
    assert nova0("volume show logs --json")["id"] in nova0("volume snapshot show monday")
    nova0("volume create rm 1")
    assert "created snapshot monday of rm" in nova0("volume snapshot rm monday")


def test_a_host_and_a_snapshot_are_shown(nova0):
    nova0("launch tiny web")
    nova0("snapshot create web monday")
    assert "server web status available" in nova0("snapshot show web monday")
    [host] = [one["name"] for one in nova0("hosts --json") if one["servers"]]
    assert "servers 1 allocated 1 vCPUs" in nova0(f"host show {host}") and "no host" in nova0("host show x", 1)


def test_logout_revokes_only_the_credential_of_a_login(nova0, demo, tmp_path, monkeypatch):
    body = {"application_credential": {"name": "login", "unrestricted": True}}
    made = demo.post("identity", f"/users/{demo.user_id}/application_credentials", body)["application_credential"]
    auth = {f"application_credential_{key}": made[key] for key in ("id", "secret")}
    entry = {"auth": auth | {"auth_url": demo.endpoint("identity")}, LOGIN_KEY: "url"}
    away = entry | {"auth": auth | {"auth_url": f"http://127.0.0.1:{free_port()}"}}
    entries = {"nova0": entry, "expired": entry, "away": away, "own": demo.entry}
    (path := tmp_path / "clouds.yaml").write_text(json.dumps({"clouds": entries}))
    monkeypatch.setenv("OS_CLIENT_CONFIG_FILE", str(path))
    assert "no entry own from" in nova0("logout --name own", 1) and "--force" in nova0("logout --name away", 1)
    assert "stays valid" in nova0("logout --name away --force")
    assert nova0("logout --json")["credential_revoked"] and "not revoked" in nova0("logout --name expired")
    assert list(clouds.entries_of(path)) == ["own"]
    with pytest.raises(Failure, match="lost its access"):
        Cloud(entry).sign_in()
