"""Measures the time from a request to a successful SSH login for Debian servers, and for the image in plain QEMU."""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
import time
from contextlib import ExitStack, closing
from pathlib import Path
from statistics import median
from typing import NamedTuple

from nova0.host.disk import config_drive
from nova0.host.image.debian import USER
from nova0.host.virt.libvirt.tap_grip import process_of
from nova0.objects.instant import CLONED_NOTE, PROTOCOL, PROTOCOL_PROPERTY, SERVER_PROPERTY
from tests.vm.hosts import Switch, run
from tests.vm.test_instant_cloud import InstantCloud
from tests.waiting import wait_until

MEMORY_MB, DISK_GB, PLAIN_ADDRESS, TIMEOUT_S = 1024, 4, "10.77.0.50", 900
# cloud-init writes the first file just before it searches for the RSA key's primes, which takes a random time.
RSA_TIMES = "stat -c %.3Y /var/lib/cloud/instance/sem/config_ssh /etc/ssh/ssh_host_rsa_key"


class Login(NamedTuple):
    seconds: float
    rsa_seconds: float


class DebianLogins:
    def __init__(self, cloud: InstantCloud, disk: Path) -> None:
        self._cloud, self._disk, self._state = cloud, disk.resolve(), cloud.lab.first.state_dir
        self._key, self._cpu = self._state / ".ssh/nova0_ed25519", ""
        cloud.nova0("image", "add", str(self._disk), "--name", "debian", "--user", USER)
        [(self._image,)] = cloud.sql("SELECT id FROM image WHERE name = 'debian'")
        cloud.change_image("add", PROTOCOL_PROPERTY, PROTOCOL, self._image)
        flavor = {"id": "debian", "name": "debian", "vcpus": 1, "ram": MEMORY_MB, "disk": DISK_GB}
        cloud.request("POST", "/v2.1/flavors", {"flavor": flavor})

    def report(self, rounds: int) -> str:
        """Create the template, run the rounds in alternating order, and return the table."""
        first = self._in_nova0(instant=True)
        logins: dict[str, list[Login]] = {"instant": [], "cold": [], "plain": []}
        for number in range(rounds):
            for mode in reversed(logins) if number % 2 else logins:
                login = self._in_plain_qemu() if mode == "plain" else self._in_nova0(instant=mode == "instant")
                print(f"{mode}: {login.seconds:.1f} s, with {login.rsa_seconds:.1f} s for the RSA key", flush=True)
                logins[mode].append(login)
        instant, cold, plain = (median(one.seconds for one in column) for column in logins.values())
        _, net_cold, net_plain = (median(one.seconds - one.rsa_seconds for one in column) for column in logins.values())
        rows = (
            ("Instant Debian server, against a cold boot", instant, cold),
            ("Cold Debian server, against plain QEMU with a NoCloud seed", cold, plain),
            ("The same, without the random time for the RSA host key", net_cold, net_plain),
        )
        lines = [f"| Request to SSH login, median of {rounds} | nova0 | Baseline | Ratio |", "|---" * 4 + "|"]
        lines += [f"| {name} | {a:.1f} s | {b:.1f} s | {a / b:.2f} |" for name, a, b in rows]
        return "\n".join([*lines, "", f"The Debian server that also created the template took {first.seconds:.1f} s."])

    def _in_nova0(self, *, instant: bool) -> Login:
        cloud = self._cloud
        server = {"name": "one", "imageRef": self._image, "flavorRef": "debian", "key_name": "mine"}
        server |= {"networks": [{"uuid": cloud.network}], "metadata": {SERVER_PROPERTY: str(instant)}}
        start = time.perf_counter()
        uuid = cloud.request("POST", "/v2.1/servers", {"server": server}).json()["server"]["id"]
        [port] = cloud.rested(uuid)["addresses"]["private"]
        gateway = (self._state / "networks" / cloud.network / "dnsmasq.pid").read_text().strip()
        login = self._log_in(f"/proc/{gateway}/ns/net", port["addr"], start, has_rsa_key=not instant)
        if (console := cloud.console(uuid)).startswith(CLONED_NOTE) != instant:
            raise SystemExit(f"bench: the server did not start as requested: {console[:300]}")
        qemu = process_of(uuid, (self._state / "instances" / uuid / "disk.qcow2").stat().st_uid)
        arguments = Path(f"/proc/{qemu}/cmdline").read_text().split("\0")
        self._cpu = arguments[arguments.index("-cpu") + 1]
        cloud.clear()
        return login

    def _in_plain_qemu(self) -> Login:
        """Boot the image with the CPU model of nova0's guests, in a network namespace that has only a DHCP server."""
        with tempfile.TemporaryDirectory() as work, closing(Switch(f"n0q{os.getpid()}")) as lan, ExitStack() as stack:

            def spawn(*command: str) -> None:
                process = subprocess.Popen(["ip", "netns", "exec", lan.namespace, *command], cwd=work)
                stack.callback(stack.enter_context(process).kill)

            run("ip", "-n", lan.namespace, "tuntap", "add", "vm0", "mode", "tap")
            run("ip", "-n", lan.namespace, "link", "set", "vm0", "master", "br0", "up")
            spawn("dnsmasq", "-k", "-C/dev/null", "--pid-file=", "--leasefile-ro", "--no-resolv", "--no-ping",
                  f"--dhcp-range={PLAIN_ADDRESS},{PLAIN_ADDRESS}")  # fmt: skip
            public_key = self._key.with_suffix(".pub").read_text()
            seed = json.dumps({"instance-id": "one", "local-hostname": "one", "public-keys": public_key})
            config_drive.write({"meta-data": seed.encode(), "user-data": b""}, Path(work, "seed"), label="cidata")
            start = time.perf_counter()
            run("qemu-img", "create", "-fqcow2", "-Fqcow2", f"-b{self._disk}", f"{work}/disk", f"{DISK_GB}G")
            spawn("qemu-system-x86_64", "-accel", "tcg", "-cpu", self._cpu, "-m", str(MEMORY_MB), "-nodefaults",
                  "-vga", "std", "-display", "none", "-serial", "file:console", "-device", "virtio-rng-pci",
                  "-drive", "file=disk,if=virtio", "-drive", "file=seed,if=virtio,format=raw,readonly=on",
                  "-nic", "tap,ifname=vm0,script=no,downscript=no,model=virtio-net-pci")  # fmt: skip
            return self._log_in(f"/run/netns/{lan.namespace}", PLAIN_ADDRESS, start, has_rsa_key=True)

    def _log_in(self, namespace: str, address: str, start: float, *, has_rsa_key: bool) -> Login:
        """Repeat ssh until a command has run with the user's key."""
        enter = ["nsenter", f"--net={namespace}"]
        # Short attempts keep TCP's exponential backoff out of the result.
        probe = [*enter, "timeout", "0.2", "bash", "-c", f": </dev/tcp/{address}/22 && echo open"]
        wait_until(lambda: run(*probe, check=False), "the SSH port is open", timeout_s=TIMEOUT_S, interval_s=0.1)
        ssh = [*enter, "ssh", "-nF/dev/null", f"-i{self._key}", "-oBatchMode=yes"]
        ssh += ["-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null", f"{USER}@{address}"]
        wait_until(lambda: run(*ssh, "echo in", check=False), "a login succeeds", timeout_s=TIMEOUT_S, interval_s=0.2)
        seconds = time.perf_counter() - start
        began, ended = map(float, run(*ssh, RSA_TIMES).split()) if has_rsa_key else (0, 0)
        return Login(seconds, ended - began)
