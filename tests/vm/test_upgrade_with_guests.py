"""Upgrade a running cloud of each earlier release by following the manual, while its real guests keep running."""

from __future__ import annotations

import json
import os
import re
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest

import nova0
from nova0.host.features import slots
from nova0.host.image import tiny
from nova0.host.network.dnsmasq import Dhcp
from nova0.host.virt.libvirt.own_daemon import OwnDaemon
from nova0.system.daemons import Process
from tests import alert_receivers, oci
from tests.upgrade.released_cloud import documented_commands, is_running
from tests.upgrade.releases import PREVIEW, RELEASES, V0_3_0, V0_4_0, Environment, Release
from tests.vm.hosts import Switch
from tests.vm.mixed_lab import MixedLab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long]
WITH_SERVICES = (V0_3_0, V0_4_0)  # These releases have containers, load balancers and DNS zones.


class ReleasedLab(MixedLab):
    """Hosts in network namespaces. Each has its own libvirtd and its own installation of nova0."""

    def __init__(self, switch, cache, image: Path, environments: Path, release: Release | None, hosts: int = 2) -> None:
        super().__init__(switch, cache, image, hosts=hosts, drivers="libvirt")
        self.environments = {name: Environment(environments / name, release) for name in self.hosts}
        if release is not PREVIEW:
            self._mark_image_as_current()

    def _mark_image_as_current(self) -> None:
        """Keep release 0.1.0 from rebuilding the image, because its download hangs in a namespace without a network."""
        words = [self.environments["lab1"].python, "-Ic", "from nova0.host.image.tiny.build import *; print(recipe())"]
        recipe = subprocess.check_output(words, text=True).strip()
        manifest = self.first.state_dir / "build/tiny/tiny.json"
        manifest.write_text(json.dumps(json.loads(manifest.read_text()) | {"recipe": recipe}))

    def _run(self, name: str, words: tuple[str, ...], timeout_s: float, said: str) -> subprocess.CompletedProcess[str]:
        python = str(self.environments[name].python)
        return subprocess.run(
            [*self.enter(self.hosts[name]), python, "-m", "nova0.cli.main", *words],
            env={key: value for key, value in self.environment(name).items() if key != "PYTHONPATH"},
            cwd="/",
            input=said,
            capture_output=True,
            text=True,
            timeout=max(timeout_s, 180),
        )

    def versions(self) -> dict[str, str]:
        """Return the version of each node that the controller's machine sees as up."""
        members = json.loads(self.nova0("lab1", "agents", "--json"))
        return {member["node"]: member["version"] for member in members if member["status"] == "up"}

    def qemu_pids(self) -> dict[str, set[int]]:
        """Return the PIDs of the QEMU processes in each host's network namespace."""
        found: dict[str, set[int]] = {}
        for name, host in self.hosts.items():
            listed = subprocess.run(["ip", "netns", "pids", host.namespace], capture_output=True, text=True, check=True)
            found[name] = {int(pid) for pid in listed.stdout.split() if _command(pid).startswith("qemu-system")}
        return found

    def daemons(self) -> dict[int, str]:
        """Return the names of the hosts' helper processes by PID. The dnsmasq for DNS zones is called `resolver`."""
        found = []
        for host in self.hosts.values():
            owned = [
                *slots.owned_by(host.state_dir / "networks").values(),
                *slots.owned_by(host.state_dir / "dns").values(),
            ]
            found += [pid for slot in owned for pid in (*slot.daemon.pids(), *Dhcp.below(slot.path).pids())]
            found += [*Dhcp.below(host.state_dir).pids(), OwnDaemon(host.name, host.state_dir).pid()]
        return {pid: "resolver" if _resolves_zones(pid) else _command(pid).strip() for pid in found}

    def boot_id(self, server: str) -> str:
        """Return the ID that a guest's kernel chose when it booted, as soon as the guest answers over SSH."""

        def read() -> re.Match[str] | None:
            output = self.nova0("lab1", "ssh", server, "cat /proc/sys/kernel/random/boot_id", check=False)
            return re.search(r"[0-9a-f-]{36}", output)

        return wait_until(read, f"{server} answers over SSH", timeout_s=300, interval_s=1)[0]


def _resolves_zones(pid: int) -> bool:
    _, is_dnsmasq, config = Process(pid).arguments[-1].partition("--conf-file=")
    return bool(is_dnsmasq) and "no-negcache" in Path(config).read_text().split()


def _command(pid: str) -> str:
    try:
        return Path(f"/proc/{pid}/comm").read_text()
    except OSError:
        return ""


@contextmanager
def released_lab(release, capability_cache, tiny_image, directory):
    release.source()  # This skips the test before any namespace is created.
    switch = Switch(f"n0u{os.getpid()}")
    try:
        lab = ReleasedLab(switch, capability_cache, tiny_image.manifest.parent, directory, release)
        try:
            yield lab
        finally:
            for environment in lab.environments.values():
                environment.install(None)
            lab.end()
    finally:
        switch.close()


@pytest.mark.covers("S212")
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("release", RELEASES, ids=lambda release: release.name)
def test_guests_keep_running_through_an_upgrade(
    release: Release, capability_cache: Path, tiny_image: tiny.Built, tmp_path: Path
) -> None:
    with (
        released_lab(release, capability_cache, tiny_image, tmp_path) as lab,
        alert_receivers.webhook(tmp_path / "webhook", lab.enter(lab.first)) as webhook,
    ):
        upgrade_with_guests(lab, release, tmp_path, webhook)


@oci.needs_tools
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("release", WITH_SERVICES, ids=lambda release: release.name)
def test_containers_keep_running_through_an_upgrade(release, capability_cache, tiny_image, root_filesystems, tmp_path):
    with released_lab(release, capability_cache, tiny_image, tmp_path) as lab:
        endpoint, image = f"{lab.first.address}:5443", oci.build(tmp_path)
        lab.options["NOVA0_COMPUTE_DRIVER"] = "lxc"
        lab.options["SSL_CERT_FILE"] = str(oci.certificate(tmp_path, lab.first.address))
        with oci.registry(tmp_path, endpoint, lab.first.namespace, {"app": image}, auth={}):
            lab.start()
            lab.do("volume", "create", "data", 1)
            lab.do("image", "add", root_filesystems["exe"], "--name", "system")
            lab.launch("system", "box", "--host", "lab2")
            lab.launch(f"docker://{endpoint}/app", "app", "--volume", "data:/data", "--host", "lab1")
            lab.shell("app", "echo disk >/www/file; echo volume >/data/file")
            lab.shell("box", "echo disk >/file")
            starts = {name: lab.shell(name, "cut -d' ' -f22 /proc/1/stat") for name in ("app", "box")}
            for host, role in (("lab1", "controller"), ("lab2", "host")):
                lab.environments[host].install(None)
                for words in documented_commands(role, tmp_path):
                    lab.nova0(host, *words)
                wait_until(lambda: len(lab.versions()) == 3, "all nodes are up again", interval_s=0.5)
                assert {name: lab.shell(name, "cut -d' ' -f22 /proc/1/stat") for name in starts} == starts

            lab.do("set", "app", "--env", "GREETING=new")
            assert lab.shell("app", "cat /www/file /data/file; echo $GREETING").split() == ["disk", "volume", "new"]
            lab.do("migrate", "box", "--cold")
            assert lab.shell("box", "cat /file") == "disk"
            lab.do("update", "app", "--watch", 1)
            assert lab.shell("app", "cat /data/file") == "volume"


def test_the_shares_of_0_4_0_keep_their_owners_and_get_the_hosts_locks_at_their_next_start(
    capability_cache, tiny_image, root_filesystems, tmp_path
):
    (shared := tmp_path / "shared").mkdir()
    with released_lab(V0_4_0, capability_cache, tiny_image, tmp_path) as lab:
        lab.options |= {"NOVA0_COMPUTE_DRIVER": "lxc", "NOVA0_SHAREABLE_DIRECTORIES": str(shared)}
        lab.start()
        lab.do("image", "add", root_filesystems["exe"], "--name", "system")
        lab.do("share", "create", "data", shared, "--host", "lab1")
        lab.launch("system", "box", "--share", "data:/data:rw")
        lab.shell("box", "cd /data:rw; touch root user; chown 33:44 user")
        lab.environments["lab1"].install(None)
        for words in documented_commands("controller", tmp_path):
            lab.nova0("lab1", *words)

        def state():
            script = "cd /data:rw; ! chmod u+s root && stat -c %u:%g root user && grep -c ' /data:rw fuse' /proc/mounts"
            return lab.shell("box", script, check=False).split()

        wait_until(lambda: state() == ["0:0", "33:44", "1"], interval_s=0.5)
        assert "until this container is stopped and started" in lab._run("lab1", ("show", "box"), 60, "").stderr
        lab.shell("box", "touch /dev/before; reboot", check=False)
        wait_until(lambda: lab.shell("box", "[ -e /dev/before ] || echo new", check=False) == "new", interval_s=0.5)
        assert state() == ["0:0", "33:44", "1"]
        lab.do("restart", "box")
        assert state() == ["0:0", "33:44", "0"] and "is mounted on /data:rw" in lab.do("log", "box")


def upgrade_with_guests(lab: ReleasedLab, release: Release, backup_dir: Path, webhook: alert_receivers.Webhook) -> None:
    lab.nova0("lab1", "up", "--daemon", "--host", "lab1")
    token = lab.nova0("lab1", "token").split()[-1]
    lab.nova0("lab2", "join", token if release is PREVIEW else "-", "--daemon", "--host", "lab2", said=token)
    wait_until(lambda: len(lab.versions()) == 3, "all nodes are up", interval_s=0.5)
    assert set(lab.versions().values()) == {release.version}
    for name in ("first", "second"):
        lab.nova0("lab1", "launch", "tiny", name)
    servers = lab.servers()
    assert {server["host"] for server in servers.values()} == {"lab1", "lab2"}
    boot_ids = {name: lab.boot_id(name) for name in servers}
    if release in WITH_SERVICES:
        lab.do("balancer", "create", "front", "--port", 22, "first")
        lab.do("dns", "create", "lab.example")
        lab.do("dns", "set", "old.lab.example", "A", "192.0.2.1")
        wait_until(lambda: "192.0.2.1" in lab.do("ssh", "second", "nslookup old.lab.example; true"))
    qemu_pids, daemons = lab.qemu_pids(), lab.daemons()
    assert [len(pids) for pids in qemu_pids.values()] == [1, 1]

    for host, role in (("lab1", "controller"), ("lab2", "host")):
        old = [lab.lock_holder(host, process) for process in ("up", "host")]
        lab.environments[host].install(None)
        for words in documented_commands(role, backup_dir):
            lab.nova0(host, *words)
            assert lab.qemu_pids() == qemu_pids, f"after nova0 {' '.join(words)} on {host}"
        assert not any(map(is_running, old))
        if release is PREVIEW and host == "lab1":
            continue  # The guest on the incompatible host cannot be reached through the controller yet.
        wait_until(lambda: len(lab.versions()) == 3, "all nodes are up again", interval_s=0.5)
        if host == ("lab2" if release is PREVIEW else "lab1"):
            lab.nova0("lab1", "alert", "add", webhook.url)
        assert {name: lab.boot_id(name) for name in servers} == boot_ids
        wait_until(lambda: lab.pings("first", servers["second"]["addresses"][0]), "the guests reach each other")

    assert set(lab.versions().values()) == {nova0.__version__}
    assert lab.qemu_pids() == qemu_pids
    assert {server["status"] for server in lab.servers().values()} == {"ACTIVE"}
    if release in WITH_SERVICES:
        assert set(daemons.values()) == {"dnsmasq", "resolver", "haproxy", "knotd", "libvirtd"}
        assert lab.daemons() == daemons
        lab.do("dns", "set", "new.lab.example", "A", "192.0.2.2")
        lab.do("balancer", "add", "front", "second")
        assert "192.0.2.2" in lab.do("ssh", "second", "nslookup new.lab.example; true")
        assert "Name:" in lab.do("ssh", "second", "nslookup ns.nova0.internal; true")  # Release 0.3.0 lacked this name.
        assert {name for _, name in daemons.items() - lab.daemons().items()} <= {"haproxy"}  # A new member reloads it.
        lab.do("balancer", "delete", "front", "--yes")
        lab.do("dns", "delete", "lab.example", "--yes")
        wait_until(lambda: not {"haproxy", "knotd"} & set(lab.daemons().values()), "the adopted daemons have stopped")
    # An alert about the upgrade would arrive before the one about this plan.
    for line in ("quota image_count_total=0", "backup-plan add first"):
        lab.nova0("lab1", *line.split())
    assert [one["check"] for one in webhook.wait_for(1, timeout_s=300)["began"]] == ["backup_plans"]
    for name in servers:
        lab.nova0("lab1", "rm", name)
    wait_until(lambda: not any(lab.qemu_pids().values()), "the new version has deleted the old guests")
