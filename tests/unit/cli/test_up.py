"""`nova0 up --fake` as a person uses it: one command, a cloud; a second box; kills; and away again.

Real processes, the real API and mesh, pretended servers.
"""

from __future__ import annotations

import json
import os
import pty
import re
import signal
import socket
import sqlite3
import stat
import subprocess
import sys
from contextlib import closing
from datetime import timedelta
from pathlib import Path

import gevent
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from nova0.cli.machine import processes, role
from nova0.controller import certificates
from tests.ports import free_port
from tests.stock_client import forked_openstack
from tests.waiting import wait_until

NOVA0 = [sys.executable, "-m", "nova0.cli.main"]


class Box:
    """One machine: a state directory, a home, and what is typed there."""

    def __init__(self, folder: Path, name: str) -> None:
        self.folder, self.name, self.port = folder, name, free_port()
        self.state = folder / "state"
        (folder / "home").mkdir(parents=True)
        kept = {
            key: value for key, value in os.environ.items() if not key.startswith(("NOVA0_", "OS_", "XDG_", "SUDO_"))
        }
        self.environment = {
            **kept,
            "HOME": str(folder / "home"),
            "NOVA0_STATE_PATH": str(self.state),
            "NOVA0_MESH__MDNS": "false",  # clusters of other tests are none of ours; tokens carry addresses
            "NOVA0_MY_IP": "127.0.0.1",
            "NOVA0_MESH__DOOR_PORT": str(free_port()),  # the usual one may be another test's by its next start
        }
        self.clouds = folder / "home/.config/openstack/clouds.yaml"

    def run(self, *words: str, code: int | None = 0, typed: str = "", **more) -> subprocess.CompletedProcess:
        done = subprocess.run(
            [*NOVA0, *words],
            env={**self.environment, **more},
            cwd=self.folder,
            input=typed,
            capture_output=True,
            text=True,
            timeout=90,
        )
        assert code is None or done.returncode == code, f"{words}: {done.returncode}\n{done.stdout}\n{done.stderr}"
        return done

    def json(self, *words: str):
        return json.loads(self.run(*words, "--json").stdout)

    def up(self, *words: str, **more) -> subprocess.CompletedProcess:
        return self.run("up", "--fake", "--daemon", "--port", str(self.port), "--host", self.name, *words, **more)

    def away(self) -> None:
        """Stop the machine, and remove whatever it has created outside the test's directory."""
        role = (self.state / "role.json").read_text() if (self.state / "role.json").exists() else ""
        settings = role + json.dumps(self.environment)
        if '"NOVA0_COMPUTE_DRIVER": "fake"' in settings and "VOLUME_BACKENDS" not in settings:
            processes.stop(self.state)  # The fake drivers create nothing else, and the commands below are expensive.
        elif role and "controller" not in role:
            self.run("leave", "--purge", "--without-controller", "--delete-volumes", "--yes", code=None)
        else:
            self.run("destroy", "--purge", "--force", "--yes", code=None)

    def logs(self) -> str:
        return "\n".join(path.read_text()[-3000:] for path in sorted(self.state.glob("log/*.log")))

    def wait(self, condition, timeout_s: float = 60):
        """Wait for `condition`, and include the cloud's logs in the failure message."""
        return wait_until(condition, lambda: f"{condition}; logs:\n{self.logs()}", timeout_s, interval_s=0.1)


@pytest.fixture
def box(tmp_path):
    made = []

    def make(name):
        made.append(Box(tmp_path / name, name))
        return made[-1]

    yield make
    for one in reversed(made):
        one.away()


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    """A cloud on one machine, shared by the tests that leave it as it was."""
    one = Box(tmp_path_factory.mktemp("up") / "lab", "lab1")
    one.said = one.up().stdout
    yield one
    one.away()


@pytest.mark.covers("S014", "S026", "S006", "S364", "S368", "S372")
def test_one_command_and_a_server_boots_end_to_end(lab):
    said = lab.run("launch", "tiny", "first").stdout
    assert "first is ready at 10." in said
    row = next(row for row in lab.json("ps") if row["name"] == "first")
    assert (row["status"], row["host"], row["host_state"]) == ("ACTIVE", "lab1", "up")
    assert "first" in lab.run("log", "first").stdout
    assert lab.run("rm", "first").stdout == "first is deleted\n"
    assert [row for row in lab.json("ps") if row["name"] == "first"] == []


@pytest.mark.covers("S026")
def test_ps_says_why_a_server_is_in_error(box):
    one = box("lab9")
    one.up(NOVA0_FAKE__FAIL="start:bad*")
    assert "simulated failure" in one.run("launch", "tiny", "bad", code=1).stderr
    assert re.match(r"bad: lab9: start .*: simulated failure", one.run("ps").stdout.splitlines()[-1])
    assert "simulated failure" in one.json("ps")[0]["reason"]


@pytest.mark.covers("S020")
def test_the_smoke_script_passes_against_a_live_cloud_and_fails_without(lab, tmp_path):
    nova0 = tmp_path / "nova0"
    nova0.write_text(f'#!/bin/sh\nexec {sys.executable} -m nova0.cli.main "$@"\n')
    nova0.chmod(0o755)
    smoke = [Path(__file__).parents[3] / "scripts/smoke", "--no-ssh"]

    def run(**more):
        environment = {**lab.environment, "NOVA0": str(nova0), **more}
        return subprocess.run(smoke, env=environment, capture_output=True, text=True, timeout=90, cwd=lab.folder)

    done = run()
    assert (done.returncode, done.stdout.splitlines()[-1]) == (0, "smoke: all well"), done.stderr
    assert lab.json("ps") == []
    assert run(OS_CLOUD="none").returncode != 0


@pytest.mark.covers("S041", "S052")
def test_it_tells_the_api_the_join_line_and_the_time(lab):
    assert f"http://127.0.0.1:{lab.port}" in lab.said
    assert "nova0 join " in lab.said and " is up after " in lab.said
    assert lab.said.startswith("guests are simulated")  # the driver's note is the first line


def test_secrets_are_for_their_owner_only(lab):
    secrets = [
        lab.clouds,
        *lab.state.glob("secrets/*"),
        *lab.state.glob("mesh/*.key"),
        lab.folder / "home/.ssh/nova0_ed25519",
    ]
    assert len(secrets) >= 6
    for path in secrets:
        assert stat.S_IMODE(path.stat().st_mode) == 0o600, path


def test_a_second_up_says_so_and_changes_nothing(lab):
    before = {path: path.stat().st_mtime_ns for path in (lab.clouds, lab.state / "role.json")}
    done = lab.run("up", "--fake")
    assert "already running" in done.stdout
    assert before == {path: path.stat().st_mtime_ns for path in before}


@pytest.mark.covers("S233")
def test_the_seeds_are_ordinary_things(lab):
    def listed(*words):
        done = subprocess.run(
            [forked_openstack(), "--os-cloud", "nova0", *words, "-f", "json"],
            env=lab.environment, capture_output=True, text=True, timeout=60,
        )  # fmt: skip
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    assert "tiny" in [image["Name"] for image in listed("image", "list")]
    assert [network["Name"] for network in listed("network", "list")] == ["private"]
    assert [key["Name"] for key in listed("keypair", "list")] == ["nova0"]
    rules = listed("security", "group", "rule", "list", "default", "--ingress")
    assert {(rule["IP Protocol"], rule["Port Range"]) for rule in rules} >= {("tcp", "22:22"), ("icmp", "")}


@pytest.mark.covers("S047")
def test_agents_ping_and_describe_by_any_member(lab):
    members = {member["node"]: member for member in lab.json("agents")}
    assert set(members) == {"lab1/controller", "lab1/host"}
    assert all(member["status"] == "up" for member in members.values())
    assert {row["node"] for row in lab.json("ping") if row["ms"] is not None} == set(members)
    assert "prepare" in {method["name"] for method in lab.json("agents", "describe", "compute")["compute"]}


@pytest.mark.covers("S048")
def test_a_users_own_agent_file_joins_and_answers(lab):
    (lab.folder / "mine.py").write_text(
        "from nova0.mesh.surface import MEMBER, Surface, call\n"
        "class Greeter(Surface):\n"
        "    topic = 'user/greeter'\n"
        "    @call(allow=MEMBER)\n"
        "    def hello(self, name: str) -> str:\n"
        "        return f'hello {name}'\n"
    )
    mine = subprocess.Popen(
        [*NOVA0, "agent", "run", "./mine.py"], env={**lab.environment, "NOVA0_HOST": "lab1"}, cwd=lab.folder,
        stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True,
    )  # fmt: skip
    try:
        assert mine.stdout.readline().strip() == "lab1/user-mine is serving user/greeter"
        lab.wait(lambda: any(m["node"] == "lab1/user-mine" and m["status"] == "up" for m in lab.json("agents")))
        assert lab.run("call", "user/greeter", "hello", "name=Ann").stdout == "hello Ann\n"
    finally:
        mine.terminate()
        assert mine.wait(60) == 0


def test_a_call_that_is_not_allowed_or_wrong_says_which(lab):
    refused = lab.run("call", "compute@lab1", "delete", "uuid=x", "generation=1", code=1).stderr
    assert "may not call delete" in refused
    assert "no such" in lab.run("call", "nobody", "hello", code=1).stderr


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["launch", "nothing", "x"], "available: tiny"),
        (["launch", "tiny", "x", "--flavor", "huge"], "m1.micro"),
        (["launch", "tiny", "x", "--network", "nowhere"], "private"),
        (["rm", "nobody"], "nova0 ps"),
        (["log", "nobody"], "nova0 ps"),
        (["ssh", "nobody"], "nova0 ps"),
    ],
)
def test_what_is_not_there_is_said_with_what_is(lab, words, said):
    done = lab.run(*words, code=1)
    assert said in done.stderr and done.stderr.count("\n") == 1


def test_a_host_that_is_up_is_not_fenced(lab):
    host = next(row["host"] for row in lab.json("agents") if "host" in row["roles"])
    said = lab.run("fence", host, code=1).stderr
    assert "power it off first" in said
    assert "no host nowhere" in lab.run("fence", "nowhere", code=1).stderr


@pytest.mark.covers("S128")
def test_schedule_explain_says_why_a_server_goes_where_it_goes(lab):
    shown = lab.json("schedule", "explain", "--flavor", "m1.micro", "--image", "tiny")
    assert len(shown["order"]) == 1 and "RAMWeigher" in shown["order"][0]["weights"]
    table = lab.run("schedule", "explain", "--flavor", "m1.micro").stdout
    assert "ComputeFilter" in table and shown["order"][0]["host"] in table
    nowhere = lab.run("schedule", "explain", "--flavor", "m1.micro", "--zone", "mars", code=1).stdout
    assert "AvailabilityZoneFilter" in nowhere and "No valid host" in nowhere
    assert "specify a server, or --flavor" in lab.run("schedule", "explain", code=1).stderr
    assert "KEY=VALUE" in lab.run("schedule", "explain", "--flavor", "m1.micro", "--hint", "x", code=1).stderr


def test_schedule_record_writes_what_simulate_replays(lab, tmp_path):
    lab.run("launch", "tiny", "noted")
    load = tmp_path / "load.jsonl"
    load.write_text(lab.run("schedule", "record", "--since", "1h", "--hosts").stdout)
    found = lab.json("schedule", "simulate", "--load", str(load))
    assert found["hosts"] == 1 and found["placed"] >= 1 and found["rejected"] == 0
    assert len(lab.json("schedule", "record", "--since", "1h")) == len(load.read_text().splitlines()) - 1
    assert "30m, 12h, 7d" in lab.run("schedule", "record", "--since", "soon", code=1).stderr
    lab.run("rm", "noted")


@pytest.mark.covers("S018")
def test_a_killed_process_comes_back_and_servers_stay(lab):
    lab.run("launch", "tiny", "through")
    facts = json.loads((lab.state / "run/controller.json").read_text())
    os.kill(facts["pid"], signal.SIGKILL)

    def back():
        try:
            again = json.loads((lab.state / "run/controller.json").read_text())
        except (OSError, ValueError):
            return False
        return again["pid"] != facts["pid"]

    lab.wait(back)
    assert [row["status"] for row in lab.json("ps") if row["name"] == "through"] == ["ACTIVE"]
    assert "controller exited (killed by signal 9" in (lab.state / "log/up.log").read_text()
    lab.run("rm", "through")


@pytest.mark.covers("S027", "S028")
def test_a_second_box_joins_is_used_and_resumes_as_what_it_was(box):
    first, second = box("one"), box("two")
    first.up()
    token = first.json("token", "--host", "two")["token"]
    wrong = second.run("join", "-", "--fake", "--daemon", "--host", "two", code=1, typed=token[:-8] + "AAAAAAAA").stderr
    assert wrong.count("\n") == 1
    second.run("join", "-", "--fake", "--daemon", "--host", "two", typed=token)

    def both_up(one):
        rows = {row["node"]: row["status"] for row in one.json("agents")}
        return rows.get("one/controller") == "up" and rows.get("two/host") == "up"

    first.wait(lambda: both_up(first))
    second.wait(lambda: both_up(second))
    first.run("launch", "tiny", "there", "--host", "two", OS_CLOUD="nova0-admin")
    rows = json.loads(first.run("ps", "--json", OS_CLOUD="nova0-admin").stdout)
    assert [(row["name"], row["host"]) for row in rows] == [("there", "two")]

    assert "1 guest is unaffected" in second.run("down").stdout
    first.wait(lambda: json.loads(first.run("ps", "--json", OS_CLOUD="nova0-admin").stdout)[0]["host_state"] == "down")
    assert json.loads(first.run("ps", "--json", OS_CLOUD="nova0-admin").stdout)[0]["status"] == "ACTIVE"

    assert "this host is up" in second.run("up", "--daemon").stdout  # nothing said: its role is stored
    assert not (second.state / "run/controller.json").exists()
    first.wait(lambda: json.loads(first.run("ps", "--json", OS_CLOUD="nova0-admin").stdout)[0]["host_state"] == "up")

    alone = second.run("ps")
    assert "`nova0 client` on one prints the command" in alone.stderr and "there" in alone.stdout
    first.run("down")
    second.wait(lambda: "the controller one is unreachable" in second.run("ps").stderr)
    assert [(row["name"], row["host"]) for row in second.json("ps")] == [("there", "two")]
    assert "another.example" in second.run("ps", code=1, OS_CLOUD="another.example").stderr

    assert "there login:" in second.run("log", "there", "--lines", "1").stdout
    local = second.run("ps", "--local")
    assert ("there" in local.stdout, local.stderr) == (True, "")
    for word, state in (("stop", 4), ("start", 1), ("restart", 1), ("stop", 4)):
        assert "the controller is notified as soon as it is reachable" in second.run(word, "there").stdout
        assert second.json("ps")[0]["power_state"] == state
    first.run("up", "--daemon")

    def server():
        return json.loads(first.run("ps", "--json", OS_CLOUD="nova0-admin").stdout)[0]

    first.wait(lambda: server()["status"] == "SHUTOFF")
    assert server()["reason"] == "two: an operator stopped the server directly on the host"


def test_in_the_foreground_an_interrupt_ends_it_with_130(box):
    one = box("front")
    (one.folder / "bottle.py").write_text("raise SystemExit('nova0: a module of the current directory was imported')")
    process = subprocess.Popen(
        [*NOVA0, "up", "--fake", "--port", str(one.port), "--host", "front"],
        env=one.environment, cwd=one.folder, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),  # a suite in the background ignores it
    )  # fmt: skip
    for line in process.stdout:
        if "nova0 join" in line:
            break
    process.send_signal(signal.SIGINT)
    said = process.communicate(timeout=60)[1]
    assert process.returncode == 130, said
    assert one.run("agents", code=1).stderr.startswith("nova0: nova0 is not running on this machine")


@pytest.mark.parametrize(("ending", "code"), [("terminate", 130), ("kill", -signal.SIGKILL), ("down", 0)])
def test_a_small_program_waits_in_the_foreground(box, ending, code):
    one = box("front")
    command = [*NOVA0, "up", "--fake", "--no-seed", "--port", str(one.port), "--host", "front"]
    with subprocess.Popen(command, env=one.environment, stdout=subprocess.DEVNULL) as process:
        proc = Path(f"/proc/{process.pid}")
        try:
            one.wait(lambda: "wait.py" in (proc / "cmdline").read_text())
            assert "up\0--fake" in (proc / "cmdline").read_text() and "gevent" not in (proc / "maps").read_text()
            one.run("agents")
            one.run("down") if ending == "down" else getattr(process, ending)()
            assert process.wait(60) == code
        finally:
            process.kill()
    one.wait(lambda: processes.holder(one.state, "up") is None)


def test_a_program_that_calls_main_is_not_replaced(box):
    one = box("front")
    words = ["up", "--fake", "--no-seed", "--port", str(one.port), "--host", "front"]
    program = f"from nova0.cli.main import main; print('returned', main({words}))"
    with subprocess.Popen([sys.executable, "-c", program], env=one.environment, stdout=subprocess.PIPE) as process:
        assert any(b"nova0 join" in line for line in process.stdout)
        one.run("down")
        assert process.stdout.read() == b"returned 0\n"


def test_only_a_generated_password_gets_a_cheap_hash(box):
    one = box("front")
    role.make_state(one.state)
    (one.state / "secrets").mkdir()
    (one.state / "secrets/demo.password").write_text("chosen\n")
    one.up()
    with closing(sqlite3.connect(one.state / "store.sqlite")) as database:
        hashes = dict(database.execute("SELECT name, password_hash FROM user"))
    assert "$m=19456,t=2," in hashes["demo"] and "$m=8,t=1," in hashes["admin"]


@pytest.mark.covers("S055")
def test_a_public_api_speaks_tls_that_clouds_yaml_trusts(box):
    import yaml

    one = box("public")
    assert f"https://127.0.0.2:{one.port}" in one.up("--public", "127.0.0.2").stdout
    entry = yaml.safe_load(one.clouds.read_text())["clouds"]["nova0"]
    assert Path(entry["cacert"]).read_bytes() == (one.state / "tls/ca.pem").read_bytes()
    one.run("launch", "tiny", "demo")

    ours, theirs = pty.openpty()
    with open(ours), open(theirs) as terminal:
        command = [sys.executable, "-m", "nova0.cli.main", "client"]
        refused = subprocess.run(command, env=one.environment, stdout=terminal, stderr=subprocess.PIPE, text=True)
    assert refused.returncode == 1 and "reachable only from this machine" in refused.stderr
    assert not one.run("client", "--local").stderr
    line = one.run("client").stdout
    assert line.startswith("nova0 client add <<< ")
    other = box("elsewhere")
    assert "copy the whole line" in other.run("client", "add", typed="eNp", code=2).stderr
    other.run("client", "add", typed=line.split()[-1] + "\n")
    assert [row["name"] for row in other.json("ps")] == ["demo"]
    assert (one.state / "secrets/admin.password").read_text().strip() not in other.clouds.read_text()
    other.clouds.write_text("clouds: {nova0: {auth: {auth_url: 'http://mine', username: me}}}\n")
    assert "already has a different entry" in other.run("client", "add", typed=line.split()[-1], code=1).stderr
    assert "http://mine" in other.clouds.read_text()

    Path(entry["cacert"]).write_text((one.state / "tls/server.pem").read_text())
    assert "certificate" in one.run("ps", code=1).stderr


def test_a_failed_check_of_the_api_leaves_the_agents_running(box):
    one = box("expired")
    one.up("--public", "127.0.0.2")
    one.run("down")
    key = ec.generate_private_key(ec.SECP256R1())
    own = certificates.issue("own", key.public_key(), key, lifetime=timedelta(hours=-1))
    (one.state / "tls/server.key").write_bytes(certificates.private_bytes(key))
    (one.state / "tls/server.pem").write_bytes(pem := own.public_bytes(serialization.Encoding.PEM))
    assert "all processes are running, but the API check failed" in one.run("up", "--daemon", code=1).stderr
    wait_until(lambda: [agent["status"] for agent in one.json("agents")] == ["up", "up"])
    assert (one.state / "tls/server.pem").read_bytes() == pem, "an operator's own certificate was replaced"
    assert "the API's certificate" in one.run("doctor", "--fake", "--json", code=None).stdout


def test_a_port_in_use_is_said_and_nothing_is_made(box):
    one = box("taken")
    with socket.create_server(("127.0.0.1", one.port)):
        done = one.up(code=1)
    assert str(one.port) in done.stderr and "--port" in done.stderr
    assert not (one.state / "mesh").exists() and not one.clouds.exists()


def test_destroy_needs_no_hypervisor_after_a_first_start_has_failed(box, tmp_path):
    one = box("failed")
    (tmp_path / "broken_driver.py").write_text(
        "from nova0.host.virt.fake import FakeDriver\n"
        "from nova0.objects.errors import DriverError\n"
        "class Broken(FakeDriver):\n"
        "    def open(self):\n"
        "        raise DriverError('the hypervisor is broken')\n"
    )
    words = ("up", "--daemon", "--driver", "broken_driver:Broken", "--port", str(one.port))
    assert "the hypervisor is broken" in one.run(*words, code=1, PYTHONPATH=str(tmp_path)).stderr
    one.run("destroy", "--purge", "--yes", NOVA0_LIBVIRT__CONNECTION_URI=f"qemu+unix:///system?socket={tmp_path}/none")
    assert not one.state.exists()


def test_a_state_directory_of_another_says_what_to_do(box):
    one = box("other")
    one.state.write_text("a file")
    done = one.up(code=1)
    assert "NOVA0_STATE_PATH" in done.stderr and done.stderr.count("\n") == 1
    one.state.unlink()


@pytest.mark.full
def test_a_second_box_is_evicted_by_an_operator_and_comes_back_with_a_new_key(box):
    """Controller and host of a cluster: an operator's calls, eviction at the host, what the evicted sees, return."""
    first, second = box("one"), box("two")
    first.up()
    token = first.run("token").stdout.split()[-1]
    second.run("join", "-", "--fake", "--daemon", "--host", "two", typed=token)
    first.wait(lambda: any(m["node"] == "two/host" and m["status"] == "up" for m in first.json("agents")))
    file = str(first.folder / "ann.key")
    assert "wrote the key for ann" in first.run("operator", "create", "ann", "--out", file).stdout
    assert stat.S_IMODE(os.stat(file).st_mode) == 0o600
    assert "no cluster signing key" in second.run("operator", "list", code=1).stderr

    (first.folder / "mine.py").write_text(
        "from nova0.mesh.surface import OPERATOR, Surface, call\n"
        "class Safe(Surface):\n"
        "    topic = 'user/safe'\n"
        "    @call(allow=OPERATOR)\n"
        "    def open(self, code: int) -> str:\n"
        "        return f'open with {code}'\n"
    )
    safe = subprocess.Popen(
        [*NOVA0, "agent", "run", "./mine.py"], env=first.environment, cwd=first.folder,
        stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True,
    )  # fmt: skip
    try:
        assert safe.stdout.readline().strip() == "one/user-mine is serving user/safe"
        second.wait(lambda: any(m["node"] == "one/user-mine" and m["status"] == "up" for m in second.json("agents")))
        assert "needs role operator" in second.run("call", "user/safe", "open", "code=7", code=1).stderr
        assert second.run("call", "user/safe", "open", "code=7", "--key", file).stdout == "open with 7\n"
        first.run("node", "rekey")  # the agent is certified again by itself

        def opened():
            return second.run("call", "user/safe", "open", "code=8", "--key", file, code=None).stdout == "open with 8\n"

        second.wait(opened, 60)
    finally:
        safe.terminate()
        assert safe.wait(60) == 0

    assert "operators ann have new certificates: `nova0 operator renew`" in first.run("mesh", "rotate").stdout
    assert "has a new certificate" in second.run("operator", "renew", "--key", file).stdout
    assert stat.S_IMODE(os.stat(file).st_mode) == 0o600
    assert "no newer one" in second.run("operator", "renew", "--key", file).stdout

    assert "Use --yes" in first.run("evict", "two", code=2).stderr
    assert "only controller" in first.run("evict", "one", "--yes", code=1).stderr
    assert "--key FILE" in second.run("evict", "one", "--yes", code=1).stderr
    said = first.run("evict", "two", "--reason", "stolen", "--key", file, "--yes").stdout
    assert "two is evicted" in said and "nova0 fence two" in said
    row = next(row for row in first.json("evict", "--list") if row["name"] == "two")
    assert (row["name"], row["by"], row["reason"], row["for_good"]) == ("two", "ann", "stolen", True)
    shown = next(m for m in first.json("agents") if m["host"] == "two")
    assert (shown["status"], shown["detail"]) == ("left", "two was evicted from the cluster by ann: stolen")
    told = second.run("agents", code=1).stderr
    assert "evicted from the cluster by ann: stolen" in told and "nova0 join -" in told and told.count("\n") == 1
    again = first.run("token").stdout.split()[-1]
    second.run("down")
    assert "nova0 join -" in second.run("agents", code=1).stderr  # also while nothing runs there
    second.run("join", "-", "--fake", "--daemon", "--host", "two", typed=again)
    first.wait(lambda: any(m["node"] == "two/host" and m["status"] == "up" for m in first.json("agents")))
    assert "Use --yes" in first.run("operator", "revoke", "ann", code=2).stderr
    assert [(row["name"], row["state"]) for row in first.json("operator", "list")] == [("ann", "may act")]
    assert first.run("operator", "revoke", "ann", "--yes").stdout == "operator ann is revoked\n"
    assert [(row["name"], row["state"]) for row in first.json("operator", "list")] == [("ann", "revoked")]


@pytest.mark.full
def test_clouds_that_come_up_at_the_same_moment_each_get_a_door(box):
    """As the jobs of one CI machine do."""
    boxes = [box(f"job{number}") for number in range(3)]
    for one in boxes:
        del one.environment["NOVA0_MESH__DOOR_PORT"]
    for up in gevent.joinall([gevent.spawn(one.up) for one in boxes]):
        up.get()
    assert len({json.loads((one.state / "run/controller.json").read_text())["door_port"] for one in boxes}) == 3
