"""A real guest that writes to memory, disk and a TCP connection a hundred times a second moves between three hosts. The
tests go on with one server, in this order; `peer` on lab1 has the other end of its connection."""

from __future__ import annotations

import json
import os
import shutil
import signal
import statistics
import subprocess
import tempfile
import time
from contextlib import contextmanager, suppress
from functools import partial

import gevent
import libvirt
import pytest

from nova0.system.threads import offload
from tests.operations import checker
from tests.operations.cases import LIVE
from tests.operations.client import HOST
from tests.vm.test_operations import RealCloud
from tests.vm.test_three_hosts import Lab
from tests.waiting import wait_until

pytestmark = pytest.mark.root
COUNT = "awk 'BEGIN { for (;;) { print ++n; fflush(); system(\"usleep 10000\") } }'"
GAPLESS = "awk '$1 != NR && NR < last { exit 1 } END { print NR }' last=$(wc -l < %s) %s"


class Moving(RealCloud):
    server = ""

    def place(self):
        return self.show(self.server)[HOST]

    def other(self):
        return "lab3" if self.place() == "lab2" else "lab2"

    def begin(self, **more):
        """Returns when memory or disk are on their way."""
        asked = self.act(self.server, "os-migrateLive", LIVE | {"host": self.other()} | more)
        listed = lambda: self.request("GET", f"/v2.1/servers/{self.server}/migrations").json()["migrations"]  # noqa: E731
        wait_until(
            lambda: any(one["disk_processed_bytes"] or one["memory_processed_bytes"] for one in listed()),
            listed,
            timeout_s=90,
            interval_s=0.1,
        )
        return asked

    def counted(self, file="/tmp/got", server="peer"):
        """The last number there, where none is missing."""
        return int(self.ssh(GAPLESS % (file, file), server))

    def goes_on(self):
        before = self.counted()
        wait_until(lambda: self.counted() > before, "its connection goes on", timeout_s=90, interval_s=0.2)

    def running(self):
        return [host for host in ("lab2", "lab3") if self.guests(host).get(self.server, {}).get("power") == 1]

    def frames_to(self, host):
        """How many its taps there have been given."""
        links = json.loads(self.lab.hosts[host].run("ip", "-j", "-s", "link"))
        return sum(link["stats64"]["tx"]["packets"] for link in links if link["ifname"].startswith("n0t"))

    def is_sound_on(self, host):
        assert (self.rested(self.server)["status"], self.place(), self.running()) == ("ACTIVE", host, [host])
        wait_until(
            lambda: all(row["status"] == "up" for row in json.loads(self.nova0("agents", "--json"))), interval_s=0.5
        )
        self.goes_on()
        checker.settle(self)

    @contextmanager
    def slowly(self):
        """What its host sends takes a minute."""
        source = self.lab.hosts[self.place()]
        source.run(
            "tc", "qdisc", "add", "dev", "up0", "root", "tbf", "rate", "16mbit", "burst", "256k", "latency", "50ms"
        )
        try:
            yield
        finally:
            source.run("tc", "qdisc", "del", "dev", "up0", "root")

    @contextmanager
    def without_controller(self):
        pids = [self.lab.lock_holder("lab1", "up"), self.lab.pid("lab1", "controller")]
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        try:
            yield
        finally:
            for pid in reversed(pids):
                os.kill(pid, signal.SIGCONT)

    @contextmanager
    def cut_off(self, host):
        rules = "table inet cut { chain i { type filter hook input priority 0; iifname up0 drop; }; "
        rules += "chain o { type filter hook output priority 0; oifname up0 drop; }; }"
        self.lab.hosts[host].run("nft", rules)
        try:
            yield
        finally:
            self.lab.hosts[host].run("nft", "delete table inet cut")


def counting(lab, **more):
    """For a fixture: yields the cloud, with `one` on lab2."""
    try:
        lab.start()
        with lab.first.inside():
            made = Moving(lab)
            key = {"name": "mine", "public_key": made.sql("SELECT public_key FROM keypair")[0][0]}
            made.request("POST", "/v2.1/os-keypairs", {"keypair": key})
            peer = made.create(name="peer", host="lab1", key_name="mine").server
            made.server = made.boot(name="one", host="lab2", key_name="mine", config_drive=True, **more)
            [address] = [one["addr"] for one in made.show(peer)["addresses"]["private"]]
            made.ssh("setsid nc -l -p 5000 -e sh -c 'cat > /tmp/got' > /dev/null 2>&1 < /dev/null & :", "peer")
            count = f"{COUNT} | tee /root/count /dev/ttyS0 | nc {address} 5000"
            made.ssh(f"cat > /tmp/count <<'END'\n{count}\nEND\nsetsid sh /tmp/count > /dev/null 2>&1 < /dev/null & :")
            wait_until(lambda: made.ssh("head -n 1 /tmp/got", "peer"), "it counts", interval_s=0.2)
            yield made
    finally:
        lab.end()


@pytest.fixture(scope="module")
def real(switch, capability_cache, tiny_image):
    lab = Lab(switch, capability_cache, tiny_image.manifest.parent)
    lab.options["NOVA0_LIBVIRT__CPU_MODE"] = "baseline"
    yield from counting(lab)


@pytest.mark.covers("S217", "S259", "S317")
@pytest.mark.supports("libvirt", "live_migration")
def test_it_moves_with_its_memory_its_disk_and_its_connection(real):
    attached = real.ask(
        real.server, "attach", "POST", "/os-interface", {"interfaceAttachment": {"net_id": real.network}}
    )
    assert attached.status == 200, attached
    same = "cat /proc/sys/kernel/random/boot_id; md5sum /dev/shm/noise /root/noise; grep -m 1 flags /proc/cpuinfo"
    before = real.ssh(f"head -c 4000000 /dev/urandom | tee /root/noise > /dev/shm/noise; sync; {same}")
    [drive] = [one.read_bytes() for one in real.host_dirs["lab2"].glob(f"instances/{real.server}/*.config")]
    assert " aes" in before, "the baseline has it, QEMU's default has not"
    assert real.nova0("migrate", "one", "lab3") == "one is on lab3\n"
    real.is_sound_on("lab3")
    assert real.ssh(f"sync; echo 3 > /proc/sys/vm/drop_caches; {same}") == before
    assert real.counted("/root/count", "one") > 100
    folder = real.host_dirs["lab3"] / "instances" / real.server
    assert [one.read_bytes() for one in folder.glob("*.config")] == [drive] and (folder / "vnc").is_socket()
    assert [one.stat().st_blocks * 512 < 100 << 20 for one in folder.glob("*.qcow2")] == [True], "its disk stays thin"


@pytest.mark.full
def test_it_is_aborted_and_nothing_listened_for_it(real):
    source, listening = real.place(), lambda: [host.run("ss", "-Hltn") for host in real.lab.hosts.values()]
    before = listening()
    with real.slowly():
        asked = real.begin()
        assert listening() == before
        real.nova0("migrate", "one", "--abort")
        real.is_sound_on(source)
    assert real.outcome(asked)[1].endswith("the migration was aborted")


@pytest.mark.full
def test_it_is_forced_and_arrives_without_the_controller_and_its_source_passes_its_frames_on(real):
    target = real.other()
    with real.slowly():
        real.begin()
        real.nova0("migrate", "one", "--force-complete")
        wait_until(lambda: not real.running(), "it is paused", interval_s=0.1)
    with real.without_controller():
        wait_until(lambda: real.running() == [target], "it runs there", interval_s=0.1)
        before = real.frames_to(target)
        wait_until(
            lambda: real.frames_to(target) > before + 200, "what lab1 sends to its source reaches it", interval_s=0.1
        )
    real.is_sound_on(target)


@pytest.mark.parametrize(
    "victim",
    ["target", "source", *(pytest.param(one, marks=pytest.mark.long) for one in ("libvirtd", "cut", "controller"))],
)
@pytest.mark.full
def test_whatever_dies_in_the_middle_it_runs_on_one_host(real, victim):
    source, target = real.place(), real.other()
    with real.slowly():
        real.begin()
        if victim == "cut":
            with real.cut_off(target):
                real.wait_idle()
        elif victim == "libvirtd":
            os.kill(int((real.host_dirs[source] / "libvirt/libvirtd.pid").read_text()), signal.SIGKILL)
        elif victim == "controller":
            os.kill(real.lab.pid("lab1", "controller"), signal.SIGKILL)
        else:
            os.kill(real.lab.pid(target if victim == "target" else source), signal.SIGKILL)
    real.is_sound_on(source if victim in ("cut", "libvirtd") else target)  # an agent is started again


@pytest.mark.long
@pytest.mark.parametrize(
    ("point", "arrives"),
    [("outgoing.begun", False), ("outgoing.off", True), ("incoming.told", True), ("incoming.recorded", True)],
)
def test_a_host_is_killed_at_each_step_of_the_hand_over(real, point, arrives):
    source, target = real.place(), real.other()
    victim = source if point.startswith("outgoing") else target
    real.lab.nova0(victim, "down")
    real.lab.options["NOVA0_CRASH_AT"] = f"host.{point}"
    try:
        real.lab.nova0(victim, "up", "--daemon")
    finally:
        del real.lab.options["NOVA0_CRASH_AT"]
    real.is_sound_on(source)
    pid = real.lab.pid(victim)
    real.act(real.server, "os-migrateLive", LIVE | {"host": target})
    wait_until(lambda: not os.path.exists(f"/proc/{pid}"), "it crashes", interval_s=0.1)
    real.lab.nova0(victim, "down")
    if not arrives:  # else it would be sent again
        real.wait_idle()
    real.lab.nova0(victim, "up", "--daemon")
    real.is_sound_on(target if arrives else source)


@pytest.mark.long
@pytest.mark.timeout(1500)
def test_it_stands_still_little_longer_than_with_libvirt_alone(real, request):
    """Seen at its serial line, on which it counts. For libvirt's own the same guest goes to lab1's libvirtd and back,
    over UNIX sockets, while the controller stands still."""
    log = f"instances/{real.server}/console.log"

    def longest_silence_s(move):
        def size():
            return sum((folder / log).stat().st_size for folder in real.host_dirs.values() if (folder / log).exists())

        moving, longest, last, known = gevent.spawn(move), 0.0, time.monotonic(), size()
        while not moving.ready() or time.monotonic() - last > 0.1:
            gevent.sleep(0.002)
            with suppress(FileNotFoundError):
                if (now := size()) != known:
                    longest, last, known = max(longest, time.monotonic() - last), time.monotonic(), now
        moving.get()
        return longest

    def by_libvirt(source, target):
        here, there = (real.host_dirs[host] for host in (source, target))
        domain = real.libvirt(source).lookupByUUIDString(real.server)
        xml = domain.XMLDesc(libvirt.VIR_DOMAIN_XML_MIGRATABLE).replace(str(here), str(there))
        sockets = {name: f"unix://{shared}/{name}" for name in ("migrate_uri", "disks_uri")}
        flags = libvirt.VIR_MIGRATE_LIVE | libvirt.VIR_MIGRATE_PEER2PEER | libvirt.VIR_MIGRATE_NON_SHARED_DISK
        uri = f"qemu+unix:///system?socket={there}/libvirt/run/libvirt-sock"
        offload(domain.migrateToURI3, uri, {"destination_xml": xml, "migrate_disks": ["vda"], **sockets}, flags)

    shared = tempfile.mkdtemp(dir="/tmp")  # which both QEMUs reach
    request.addfinalizer(partial(shutil.rmtree, shared))
    os.chmod(shared, 0o1777)
    ours, plain = [], []
    for _ in range(10):
        ours.append(longest_silence_s(lambda: real.do(real.server, "os-migrateLive", LIVE | {"host": real.other()})))
        home, away = real.place(), real.lab.first
        taps, folder = real.taps(home), away.state_dir / "instances" / real.server
        with real.without_controller():
            subprocess.run(["cp", "-a", real.host_dirs[home] / "instances" / real.server, folder], check=True)
            for tap in taps:
                away.run("ip", "tuntap", "add", "dev", tap, "mode", "tap")
            plain.append(longest_silence_s(lambda home=home: by_libvirt(home, "lab1")))
            by_libvirt("lab1", home)
            for tap in taps:
                away.run("ip", "link", "del", tap)
            subprocess.run(["rm", "-r", folder], check=True)
        real.is_sound_on(home)
    print(
        *(
            f"\n{name}: {sorted(round(one * 1000) for one in times)} ms"
            for name, times in (("nova0", ours), ("libvirt", plain))
        )
    )
    assert statistics.median(ours) <= max(1.5 * statistics.median(plain), statistics.median(plain) + 0.1)


@pytest.mark.long
def test_a_host_that_is_cut_off_for_a_minute_is_looked_after_there_and_agrees_soon_after(real):
    host = real.place()
    other = real.boot(name="other", host=host, key_name="mine")
    real.ssh("true", "other")
    with real.cut_off(host):
        healed = time.monotonic() + 60
        wait_until(lambda: real.show(other)["host_status"] == "DOWN", interval_s=0.5)
        assert "other" in real.lab.nova0(host, "ps", "--local") and "ready" in real.lab.nova0(host, "log", "other")
        real.lab.nova0(host, "restart", "other", timeout_s=120)
        real.lab.nova0(host, "stop", "other", timeout_s=120)
        time.sleep(max(0, healed - time.monotonic()))
    healed = time.monotonic()
    wait_until(lambda: real.show(other)["status"] == "SHUTOFF", "both sides agree", interval_s=0.1)
    print(f"\nthey agreed after {time.monotonic() - healed:.1f} s")
    actions = real.request("GET", f"/v2.1/servers/{other}/os-instance-actions").json()["instanceActions"]
    assert [one["action"] for one in actions] == ["stop", "reboot", "create"]
    real.do(other, "forceDelete")


@pytest.mark.long
@pytest.mark.timeout(1500)
def test_a_host_is_drained_while_its_guests_work_and_others_are_booted(real):
    """Three write to memory and disk as fast as they can, one is stopped, and `one` counts."""
    source, names = real.place(), ("busy1", "busy2", "busy3")
    ids = [real.boot(name=name, host=source, key_name="mine") for name in (*names, "off")]
    work = "n=0; while :; do n=$((n+1)); head -c 1000000 /dev/urandom | tee /dev/shm/a > /root/a; sync; "
    work += "cmp /dev/shm/a /root/a || echo $n >> /root/bad; echo $n >> /root/rounds; done"
    for name in names:
        real.ssh(f"cat > /tmp/work <<'END'\n{work}\nEND\nsetsid sh /tmp/work > /dev/null 2>&1 < /dev/null & :", name)
    real.ssh("echo kept > /root/data; sync", "off")
    real.do(ids[-1], "os-stop")
    boots = {name: real.ssh("cat /proc/sys/kernel/random/boot_id", name) for name in names}
    began, draining, others = (
        time.monotonic(),
        gevent.spawn(real.lab.nova0, "lab1", "drain", source, timeout_s=1200),
        [],
    )
    wait_until(lambda: real.sql("SELECT 1 FROM host WHERE disabled"), interval_s=0.2)
    while not draining.ready():
        others.append(real.create().server)
        wait_until(lambda: real.show(others[-1])["status"] == "ACTIVE", interval_s=0.2)
        assert real.show(others[-1])[HOST] != source
        real.act(others[-1], "forceDelete")
        draining.join(5)
    assert f"{source} is empty" in draining.get()
    print(f"\n{source} was drained in {time.monotonic() - began:.0f} s, beside {len(others)} boots")
    for name in names:
        assert real.ssh("cat /proc/sys/kernel/random/boot_id /root/bad 2> /dev/null", name) == boots[name]
        rounds = real.counted("/root/rounds", name)
        wait_until(
            lambda name=name, rounds=rounds: real.counted("/root/rounds", name) > rounds, "it works on", interval_s=0.5
        )
    real.do(ids[-1], "os-start")
    assert real.ssh("cat /root/data", "off") == "kept"
    for server in ids:
        real.do(server, "forceDelete")
    real.nova0("undrain", source)
    real.do(real.server, "os-migrateLive", LIVE | {"host": source})
    real.is_sound_on(source)


@pytest.mark.full
@pytest.mark.supports("libvirt", "evacuate")
def test_its_host_is_drained_and_the_next_dies_and_is_evacuated(real):
    source, target = real.place(), real.other()
    real.request("PUT", "/v2.1/os-services/disable", {"host": "lab1", "binary": "nova-compute"}, "2.11")
    assert f"one is on {target}\n{source} is empty" in real.nova0("drain", source)
    real.is_sound_on(target)
    real.nova0("undrain", source)
    real.lab.nova0(target, "down")
    with real.libvirt(target) as connection:
        connection.lookupByUUIDString(real.server).destroy()
    real.nova0("fence", target)
    assert real.nova0("evacuate-host", target, "--yes") == f"one is on {source}\n"
    assert real.ssh("ls /root; echo empty") == "empty"
    real.lab.nova0(target, "up", "--daemon")
    checker.settle(real)
    assert real.guests(target) == {}
