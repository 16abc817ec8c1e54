"""Three machines with the replicated database follow docs/how-to/failover.md, while clients use the cloud.

With `-s`, the tests print each outage.
"""

import os
import random
import shutil
import signal
import stat
import time
from contextlib import ExitStack
from pathlib import Path

import gevent
import pytest

import nova0
from nova0.controller.db.backends import factory
from nova0.controller.db.migrations import runner
from tests import cowsql_lab, stores
from tests.faults import lan_machines
from tests.faults.lab import boot, download, tracebacks, upload
from tests.faults.lan_machines import VIP, LanMachine
from tests.faults.traffic import Traffic, check, leader_of, longest_gap
from tests.mesh.namespaces import ip
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.once]
PAGE, UP = "failover.md", ("up", "suspect")
# Under load, a short lease would cause takeovers that the tests do not expect. The long tests keep the default.
LEASE = {"NOVA0_FAILOVER__LEASE_S": "6"}


class Site:
    def __init__(self, folder, stack, options):
        self._folder, self._stack, self.switch = folder, stack, stack.enter_context(lan_machines.switch())
        (folder / "without").mkdir()  # An installation without extras lacks this library.
        (folder / "without/psycopg.py").write_text("raise ModuleNotFoundError('psycopg is not installed')")
        self.all, self._options = [], options | {"PYTHONPATH": str(folder / "without")}
        self.first = self.machine()
        self.first.run("up", "--daemon")

    def machine(self):
        self.all.append(made := LanMachine(self._folder, len(self.all) + 1, self.switch))
        self._stack.callback(made.remove)
        made.environment |= self._options
        return made

    def add_host(self):
        (made := self.machine()).join(self.first.run("token").stdout)
        return made

    def enable(self):
        machines = [self.first, self.add_host(), self.add_host()]
        assert "one machine may fail" in self.first.drill(PAGE, "enable")
        return machines


@pytest.fixture
def site(tmp_path, request):
    cowsql_lab.require_library()
    with ExitStack() as stack:
        yield (made := Site(tmp_path, stack, {} if request.node.get_closest_marker("long") else LEASE))
        assert not tracebacks(made.all)


def wait_until_whole(machines):
    """Return the leader when it reports no problem and all machines vote."""

    def is_whole():
        status = leader_of(machines).ask("redundancy.status") or {}
        copies = status.get("copies") or {}
        is_complete = all(one.get("complete", True) for one in status.get("controllers", []))
        return is_complete and copies.get("faults") == {one.name: "" for one in machines}

    wait_until(is_whole, lambda: [one.ask("redundancy.status") for one in machines], timeout_s=200, interval_s=0.5)
    return leader_of(machines)


def running_hosts(machine):
    """Return the machines that the failover commands on this one take to be running."""
    return {one["host"] for one in machine.json("agents") if one["status"] in UP}


def power_on(machine):
    machine.set_link(is_connected=True)
    machine.run("up", "--daemon")


def inject(kind, victim, machines, traffic):
    """Cause a fault, and repair it when the API works again. Return the API's outage."""
    began = time.monotonic()
    {
        "kill": victim.power_off,
        "freeze": lambda: victim.signal_all(signal.SIGSTOP),
        "partition": lambda: victim.set_link(is_connected=False),
        "reboot": lambda: victim.run("down"),
    }[kind]()
    injected = time.monotonic()
    leader_of([one for one in machines if one is not victim])
    wait_until(lambda: sum(one > injected for one in traffic.api_writes) >= 10, "the API works", timeout_s=200)
    outage = longest_gap(traffic.api_writes, began)
    victim.signal_all(signal.SIGCONT)
    victim.set_link(is_connected=True)
    if kind in ("kill", "reboot"):
        power_on(victim)
    return outage


def run_faults(machines, faults):
    machines[0].run("quota", "admin", "image_count_total=200")
    traffic, images = Traffic(machines), {}
    traffic.start()
    try:
        for kind, role in faults:
            leader = wait_until_whole(machines)
            data = os.urandom(1 << 18)
            images[upload(machines[0].cloud(), "data", data)] = data
            victim = leader if role == "leader" else random.choice([one for one in machines if one is not leader])
            print(f"{kind} {role} {victim.name}: {inject(kind, victim, machines, traffic):.1f} s", flush=True)
        leader = wait_until_whole(machines)
        traffic.finish()
    finally:
        traffic.kill()
    failed = check(machines, traffic, factory.replicated(leader.state))
    cloud = machines[0].cloud()
    assert all(download(cloud, image) == data for image, data in images.items())
    print(f"{len(traffic.created)} servers, of which {failed} failed")


def test_one_command_enables_failover_and_another_returns_to_sqlite(site):
    first, second = site.first, site.add_host()
    first.run("launch", "tiny", "before", "--host", "lab2", OS_CLOUD="nova0-admin")
    [before] = second.guests()
    assert "needs 3 machines, and 2 can take part" in first.run("failover", "enable", "--vip", VIP, code=1).stderr
    third = site.add_host()
    assert "is in use by 02:00:00:00:00:01" in first.run("failover", "enable", "--vip", "192.0.2.254", code=1).stderr
    assert "loopback" in first.run("failover", "enable", "--vip", "127.0.0.5", code=2).stderr
    assert "no controller runs on this machine" in second.run("failover", "status", code=1).stderr
    assert "not in the subnet" in first.run("failover", "enable", "--vip", "198.51.100.1", code=1).stderr
    assert "will receive the cloud's keys" in first.run("failover", "enable", "--vip", VIP, code=2).stderr
    assert not list(site.first.folder.parent.glob("*/state/database"))

    machines, hosts = [first, second, third], [one.pids("host") for one in site.all]
    assert "one machine may fail" in (enabled := first.drill(PAGE, "enable")) and enabled.count("lacks data") < 2
    assert first.drill(PAGE, "enable").count("works") == 3 and [one.pids("host") for one in machines] == hosts
    assert VIP in first.entry()["auth"]["auth_url"] and second.guests() == [before]
    assert stat.S_IMODE((second.state / "run/database.sock").stat().st_mode) == 0o700
    assert "failover" in first.run("standby", "add", "lab2", code=1).stderr
    assert "failover disable" in first.run("restore", "anything.tar", "--yes", code=1).stderr
    wait_until_whole(machines)
    assert "lab1 (leader), lab2 (follower), lab3 (follower)" in first.run("doctor", code=None).stdout

    run_faults(machines, [("kill", "leader"), ("reboot", "leader")])
    leader = leader_of(machines)
    leader.run("backup", str(backup := first.folder / "backup.tar"))
    token = first.cloud().post("nova0", "/join-tokens", {})["join_token"]["token"]
    leader.run("backup", "--all", str(first.folder / "repository"))
    assert "failover is disabled" in leader.drill(PAGE, "disable")
    wait_until(lambda: [one for one in machines if one.pids("controller")] == [leader], "the others are plain hosts")
    assert not list(site.first.folder.parent.glob("*/state/database")) and not any(one.has_vip() for one in machines)
    assert "before" in leader.run("ps", OS_CLOUD="nova0-admin").stdout
    leader.run("launch", "tiny", "after")
    (late := site.machine()).join(token)
    late.run("leave", "--yes")

    assert "one machine may fail" in leader.drill(PAGE, "enable")  # The former controllers can take part again.
    for one in machines:
        one.power_off()
    spare = site.machine()
    spare.run("restore", str(backup), "--yes")
    spare.run("up", "--daemon", "--no-seed", NOVA0_HOST=leader.name)
    assert "before" in spare.run("ps", OS_CLOUD="nova0-admin").stdout and not spare.has_vip()


def test_machines_are_repaired_replaced_and_lost(site):
    first, second, third = machines = site.enable()
    cloud = first.cloud  # Each takeover ends a client's open connection.
    image = upload(cloud(), "data", data := os.urandom(1 << 20))

    for one in machines:  # After a power cut, one machine has a damaged copy, and another has a new address.
        one.power_off()
    for path in (first.state / "database/raft").glob("metadata*"):
        path.write_bytes(b"damaged")
    ip("-n", second.namespace, "addr", "flush", "dev", "eth0")
    ip("-n", second.namespace, "addr", "add", "192.0.2.22/24", "dev", "eth0")
    second.environment |= {"NOVA0_MY_IP": "192.0.2.22", "NOVA0_MESH__LISTEN": "192.0.2.22"}
    for one in (third, second, first):
        power_on(one)
    wait_until_whole(machines)
    assert (first.state / "database/raft.previous").exists() and download(cloud(), image) == data

    third.power_off()
    leader = leader_of([first, second])
    wait_until(lambda: "no other machine may fail" in first.run("failover", "status", code=None).stdout)
    assert "would lose their majority" in first.run("leave", "--yes", code=1).stderr
    wait_until(lambda: "lab3" not in running_hosts(leader))
    assert "lab3 is unreachable" in leader.run("failover", "enable", "--yes", code=1).stderr
    (fourth := site.machine()).join(leader.drill(PAGE, "replace"))
    wait_until_whole([first, second, fourth])
    assert "leads, so nothing was changed" in fourth.run("failover", "recover", "--yes", code=1).stderr

    first.power_off()
    leader_of([second, fourth])
    server = boot(cloud(), "web", availability_zone="nova:lab4")
    second.power_off()
    wait_until(lambda: "the API is down" in fourth.run("failover", "status", code=None).stdout, "the majority is lost")
    wait_until(lambda: fourth.roles() == {"lab4": "follower"}, fourth.roles)
    wait_until(lambda: running_hosts(fourth) == {"lab4"}, "the lost machines are down, and not only suspect")
    fourth.drill(PAGE, "recover")
    assert fourth.guests() == [server] and download(cloud(), image) == data
    boot(cloud(), "alone", availability_zone="nova:lab4")
    upload(cloud(), "more", b"data")
    assert "only 1 of 3 copies" in str(cloud().get("nova0", "/health-issues"))

    second.set_link(is_connected=True)  # An evicted controller does not make itself one again.
    token = fourth.run("token").stdout
    assert "learns that from `nova0 up`" in second.join(token, code=1).stderr
    second.run("up", "--daemon", code=None)
    wait_until(lambda: "evicted" in second.log(), "lab2 learns of its eviction")
    second.run("down")
    assert "is for host other" in second.join(fourth.run("token", "--host", "other").stdout, code=1).stderr
    assert "was evicted" in second.run("up", "--daemon", code=1).stderr
    second.join(token)
    assert not second.pids("controller") and not (second.state / "database").exists()


@pytest.mark.full
def test_an_upgrade_with_a_migration_and_new_keys_keep_the_majority(site, tmp_path):
    machines = site.enable()
    schema, package, cloud = runner.numbered()[-1][0], Path(nova0.__file__).parent, site.first.cloud
    site.first.run("mesh", "rotate", "--yes")
    for one in machines:
        one.run("node", "rekey")
        wait_until_whole(machines)

    shutil.copytree(package, tmp_path / "new/nova0")
    shutil.copytree(package.with_name("agents"), tmp_path / "new/nova0/agents", dirs_exist_ok=True)
    migration = tmp_path / f"new/nova0/controller/db/migrations/{schema + 1:04}_example.sql"
    migration.write_text('ALTER TABLE "instance" ADD COLUMN "example" BOOLEAN;\n')
    leader = leader_of(machines)
    for one in sorted(machines, key=lambda one: one is leader):
        boot(cloud(), f"before-{one.name}")
        one.environment |= {"PYTHONPATH": str(tmp_path / "new"), "NOVA0_API__API_WORKERS": "1"}
        one.drill(PAGE, "upgrade")
        wait_until_whole(machines)
    boot(cloud(), "after")
    assert stores.sql(factory.replicated(leader.state), "SELECT DISTINCT example FROM instance") == [(None,)]


@pytest.mark.full
def test_a_power_cut_in_the_middle_of_either_command_loses_nothing(site):
    first, *_ = machines = [site.first, site.add_host(), site.add_host()]
    first.run("launch", "tiny", "web")

    def interrupt(point, *words):
        """Cut the power when the restarted controller has copied the database, but has not yet switched to it."""
        command = gevent.spawn(first.run, "failover", *words, "--yes", code=-signal.SIGKILL)
        wait_until(lambda: "killed by signal 9" in first.log("up"), point, timeout_s=120)
        first.power_off()
        command.get()
        (first.state / "log/up.log").unlink()
        first.set_link(is_connected=True)

    first.run("down")
    first.run("up", "--daemon", NOVA0_CRASH_AT="failover.imported")
    interrupt("the import", "enable", "--vip", VIP)
    first.run("up", "--daemon", NOVA0_CRASH_AT="failover.exported")
    assert "one machine may fail" in first.drill(PAGE, "enable") and "web" in first.run("ps").stdout
    assert wait_until_whole(machines) is first

    interrupt("the export", "disable")
    first.run("up", "--daemon")
    assert "failover is disabled" in first.drill(PAGE, "disable") and "web" in first.run("ps").stdout
    assert not first.json("failover", "status", code=1)["enabled"] and not machines[1].pids("controller")


@pytest.mark.long
@pytest.mark.timeout(4 * 3600)
@pytest.mark.parametrize("count", [6, 100])
def test_faults_of_every_kind_lose_and_repeat_nothing(site, count):
    kinds = [(kind, role) for role in ("leader", "follower") for kind in ("freeze", "partition", "kill", "reboot")]
    run_faults(site.enable(), [kinds[number % len(kinds)] for number in range(count)])
