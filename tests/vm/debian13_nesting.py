"""Drives the lxc driver for the test of nesting and TUN in test_debian13.py, on cgroup v2 and under AppArmor.

It runs once before `scripts/fresh --vm` boots, to unpack the large image, and then at each boot. It starts no cloud,
which is too slow there.
"""

# ruff: noqa: E402
from gevent import monkey

monkey.patch_all()

import hashlib
import os
import shutil
import subprocess
import sys
import uuid
from pathlib import Path

from nova0.host.virt.driver import GuestDisks
from nova0.host.virt.lxc import directories
from nova0.host.virt.lxc.driver import LxcDriver
from nova0.host.virt.lxc.setup import Setup
from nova0.objects.flavor import Flavor
from nova0.objects.image import ImageRef
from nova0.objects.instance import Instance
from nova0.objects.share import Share
from nova0.objects.states import PowerState
from tests.waiting import wait_until

STATE = Path("/var/lib/nova0-nesting")
NESTING = Share(id=str(uuid.UUID(int=1)), name="nesting", host=None, kind="nesting", source="nesting")
TUN = Share(
    id=str(uuid.UUID(int=2)), name="tun", host="fresh", kind="device", source="/dev/net/tun", path="/dev/net/tun"
)
TIMEOUT_S = 1200


def directory(name, path, read_only=False):
    """Return a share of the directory /srv/NAME."""
    (source := Path("/srv", name)).mkdir(parents=True, exist_ok=True)
    id, kind = str(uuid.uuid5(uuid.NAMESPACE_URL, name)), "directory"
    return Share(id=id, name=source.name, host="fresh", kind=kind, source=str(source), path=path, read_only=read_only)


class Container:
    def __init__(self, driver, name, image):
        self.driver, self.name, self.uuid = driver, name, str(uuid.uuid5(uuid.NAMESPACE_DNS, name))
        self.disks = GuestDisks(directory=STATE / "instances" / self.uuid, base=Path(image), base_format="root-tar")

    def define(self, *shares):
        path = self.disks.base
        digest = hashlib.sha512(path.name.encode()).hexdigest()
        image = ImageRef(id=path.stem, name=path.stem, size=path.stat().st_size, sha512=digest, disk_format="root-tar")
        flavor = Flavor(flavor_id="1", name="small", vcpus=2, memory_mb=1024 if self.name == "box" else 64, root_gb=4)
        names = {"name": self.name, "hostname": self.name, "project_id": "p", "user_id": "u"}
        self.instance = Instance(uuid=self.uuid, generation=1, flavor=flavor, image=image, shares=shares, **names)
        self.driver.define(self.instance, self.disks)

    def start(self):
        self.driver.start(self.uuid)

    def stop(self):
        self.check("sync")
        self.driver.cut_power(self.uuid)
        wait_until(lambda: self.driver.find(self.uuid).power_state != PowerState.RUNNING, self.console, TIMEOUT_S, 1)

    def console(self):
        return self.driver.console_log(self.uuid, 5000).decode(errors="replace")

    def run(self, script):
        """Run a script as the container's root user, with the container's confinement."""
        guest = self.driver.guest(self.uuid)
        attach = [*directories.guard_command(Setup.of(guest)), *self.driver.lxc_command("attach", guest)]
        attach += ["--clear-env", "-v", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "-v", "HOME=/root"]
        done = subprocess.run([*attach, "--", "/bin/sh", "-ec", script], input="", capture_output=True, text=True)
        seconds = Path("/proc/uptime").read_text().split(".")[0]
        print(f"[{seconds} s] {self.name}$ {script}\n{done.stdout}{done.stderr}", end="", flush=True)
        return done

    def check(self, script):
        done = self.run(script)
        assert done.returncode == 0, self.console()
        return done.stdout.strip()

    def wait_for(self, script):
        wait_until(lambda: self.run(script).returncode == 0, self.console, TIMEOUT_S, 10)

    def wait_for_docker(self):
        wait_until(lambda: "login:" in self.console()[-500:], self.console, TIMEOUT_S, 2)
        self.wait_for("systemctl start docker")


def check_tun(vpn, plain):
    assert "vpn0" in vpn.check("tunctl -t vpn0; ip link")
    vpn.check("nsenter -S 911 -G 911 sh -c ': <>/dev/net/tun'")
    assert plain.run("ls /dev/net/tun || mknod /dev/tun c 10 200").returncode


def check_snapshot(box):
    snapshots, disk = box.driver.snapshots(box.instance, [box.disks.directory]), box.disks.root(box.instance)
    box.check("echo good >/root/data")
    snapshots.create({"good": disk})
    box.check("echo bad >/root/data")
    box.stop()
    snapshots.restore("good", disk, box.instance.flavor.root_gb)
    box.start()
    assert box.check("cat /root/data") == "good"


def check_shared_image_and_memory_limit(box):
    assert " overlay " in box.check("grep ' / ' /proc/mounts")
    assert box.driver.counters()[box.uuid].file_systems
    box.run("tail /dev/zero")
    box.stop()  # No check has run meanwhile, so the hook of LXC must report the kill.
    assert "out of memory" in box.console() and "nova0 resize" in box.driver.troubles()[0].remedy
    box.start()


def check_no_nesting(box):
    box.wait_for_docker()
    for engine in ("docker", "podman"):
        box.check(f"{engine} import /srv/site/busybox.tar busybox:local")
        done = box.run(f"{engine} run --rm --network none busybox:local busybox true")
        assert done.returncode and "pivot_root" in done.stderr
    box.check("systemd-run --quiet --wait -p ProtectSystem=strict -p PrivateTmp=yes -p PrivateDevices=yes true")
    assert box.check("systemctl --failed --quiet") == ""


def check_nesting(box):
    box.wait_for("busybox wget -T 20 -qO- http://172.17.0.1:8080/ | grep from-the-backend")
    # The container's own AppArmor namespace hides the profile from it.
    assert "(enforce)" in Path("/proc", box.driver.init_pid(box.driver.guest(box.uuid)), "attr/current").read_text()
    assert int(box.check("cat /proc/1/uid_map").split()[1]) > 65535
    assert box.check("podman run --rm busybox:local busybox echo from-podman") == "from-podman"
    box.check("docker run --rm -v /media:/m busybox:local busybox sh -c 'echo x >/m/x; ! busybox chmod u+s /m/x'")
    box.check("docker run --rm busybox:local busybox chmod u+s /bin/busybox")


def main():
    if not (boot := os.environ.get("NOVA0_FRESH_BOOT")):
        shutil.rmtree(STATE, ignore_errors=True)
    driver = LxcDriver("fresh", "c1", STATE)
    driver.open()
    box = Container(driver, "box", "/srv/docker.tar")
    vpn, plain = (Container(driver, name, "/srv/tiny.tar") for name in ("vpn", "plain"))
    if not boot:
        box.define(NESTING)
        return 0
    if boot == "1":
        box.define(directory("media", "/media"))  # systemd and Docker then run under the guard of shares.
        vpn.define(TUN)
        plain.define()
    for one in (vpn, plain):
        one.start()
    check_tun(vpn, plain)
    box.start()
    if boot == "2":
        box.wait_for_docker()
        check_nesting(box)
        return 0
    check_snapshot(plain)
    check_shared_image_and_memory_limit(plain)
    check_no_nesting(box)
    box.stop()
    box.define(NESTING, directory("media", "/media"))
    box.start()
    box.wait_for_docker()
    assert box.check("docker info -f '{{.Driver}}'") == "overlay2"
    box.check("cd /srv/site; docker compose up -d")
    check_nesting(box)
    for one in (box, vpn, plain):
        one.stop()
    return 75


if __name__ == "__main__":
    sys.exit(main())
