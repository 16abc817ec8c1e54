"""A home lab on real guests, used only through `nova0` commands. The tests share one cloud."""

import base64
import json
import os
import stat
import subprocess
import sys
import tarfile
from contextlib import suppress
from pathlib import Path
from unittest.mock import ANY

import pytest

from nova0.cli.machine import shutdown
from nova0.system import mounts
from tests import oci
from tests.vm.hosts import run
from tests.vm.mixed_lab import MixedLab
from tests.vm.test_everyday import fetch
from tests.vm.test_lan_dhcp import LEASES
from tests.vm.test_lan_dhcp import dhcp_server as dhcp_server
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, oci.needs_tools]
MOUNT = "mkdir -p /m; grep -q virtiofs /proc/mounts || mount -t virtiofs {} /m; "
REBUILD = """
import argparse, json, sys
from nova0.cli.cloud.cloud import Cloud
cloud, path = Cloud.of(argparse.Namespace(config_file=None)), f"/servers/{sys.argv[1]}"
image = cloud.get("compute", path)["server"]["image"]["id"]
body, headers = {"rebuild": {"imageRef": image} | json.loads(sys.argv[2])}, {"OpenStack-API-Version": "compute 2.57"}
cloud.ask("POST", "compute", f"{path}/action", json=body, headers=headers)
"""


@pytest.fixture(scope="module")
def _lab(switch, capability_cache, tiny_image, root_filesystems, tmp_path_factory):
    lab = MixedLab(switch, capability_cache, tiny_image.manifest.parent, drivers="libvirt,lxc")
    directory, host = tmp_path_factory.mktemp("registry"), lab.hosts["lab2"]
    lab.shared, lab.app = tmp_path_factory.mktemp("shared"), f"docker://{host.address}:5443/app"
    lab.options |= {
        "NOVA0_SHAREABLE_DIRECTORIES": str(lab.shared),
        "NOVA0_IMAGE__DOWNLOAD_HOSTS": host.address,
        "NOVA0_IMAGE__DOWNLOAD_PORTS": "5443",
        "NOVA0_IMAGE__DOWNLOAD_NETWORKS": host.address,
        "SSL_CERT_FILE": str(oci.certificate(directory, host.address)),
    }
    try:
        with oci.registry(directory, f"{host.address}:5443", host.namespace, {"app": oci.build(directory)}):
            lab.start()
            lab.do("image", "add", root_filesystems["exe"], "--name", "tiny-container")
            lab.nova0("lab1", "launch", lab.app, "first", "--registry-user", oci.USER, said=oci.PASSWORD)
            lab.do("rm", "first")
            for name, size in (("small", "1G"), ("large", "2G")):
                lab.do("flavor", "create", name, "--cpus", 1, "--memory", "128M", "--disk", size)
            yield lab
    finally:
        lab.end()


@pytest.fixture
def lab(_lab):
    yield _lab
    if names := _lab.servers():
        _lab.do("rm", *names)


def share(lab, name, *options):
    (directory := lab.shared / name).mkdir()
    directory.chmod(0o777)
    lab.do("share", "create", name, directory, "--host", "lab1", *options)
    return directory


def shown(lab, name):
    server = json.loads(lab.do("show", name, "--json"))
    return {key: server[key] for key in ("id", "addresses", "security_groups", "shares")}


@pytest.mark.supports("libvirt", "server_snapshots", "host_directories")
@pytest.mark.supports("lxc", "backup", "host_directories", "oci_images")
def test_a_machine_and_an_oci_container_share_a_directory_and_return_from_a_snapshot_and_a_backup(
    lab, switch, tmp_path
):
    share(lab, "media")
    lab.do("network", "lan", "10.77.0.200-10.77.0.209")
    lab.launch("tiny", "vm", "--share", "media", "--lan")
    web = json.loads(
        lab.do("launch", lab.app, "web", "--share", "media:/media:ro", "--lan", "--env", "GREETING=hi", "--json")
    )
    lab.do("expose", "web", "80:8080")
    lab.shell("vm", MOUNT.format("media") + "echo film >/m/film; echo precious >/root/data; sync")
    lab.shell("web", "cp /media/film index.new; mv -f index.new index.html")
    wait_until(lambda: fetch(switch, web["lan_address"]) == "film\n", "the LAN reaches the container")
    before = shown(lab, "vm"), shown(lab, "web"), lab.do("expose")

    lab.do("snapshot", "create", "vm", "good")
    lab.shell("vm", "dd if=/dev/urandom of=/dev/vda bs=1M count=4 conv=fsync")
    lab.do("snapshot", "restore", "vm", "good", "--yes")
    assert lab.shell("vm", "cat /root/data") == "precious"

    output = lab.do("backup", "--all", tmp_path / "backups")
    assert "not in the backup: 1 server snapshot" in output and "directory share" in output
    lab.do("rm", "vm", "web")
    for name in ("web", "vm"):
        lab.do("restore", tmp_path / "backups", "--server", name)
    assert (shown(lab, "vm"), shown(lab, "web"), lab.do("expose")) == before
    assert lab.shell("vm", MOUNT.format("media") + "cat /root/data /m/film") == "precious\nfilm"
    wait_until(lambda: fetch(switch, web["lan_address"]) == "film\n", "the LAN reaches the restored container")
    assert "serving hi" in lab.do("log", "web")
    assert "directory or a USB device of its host (media)" in lab.refusal("lab1", "migrate", "vm")


@pytest.mark.parametrize("image", ["tiny", "tiny-container"])
def test_a_guest_gains_nothing_on_the_host_through_a_directory(lab, image):
    directory, fixed = share(lab, image), share(lab, f"{image}.ro", "--read-only")
    (lab.shared / "secret").write_text("secret")
    (directory / "old").write_text("x")
    (directory / "old").chmod(0o4755)
    os.mknod(directory / "zero", 0o20666, os.makedev(1, 5))
    if image == "tiny":
        lab.launch(image, "guest", "--share", image, "--share", fixed.name)
        lab.shell("guest", MOUNT.format(image) + f"mkdir /r; mount -t virtiofs {fixed.name} /r")
    else:
        lab.launch(image, "guest", "--share", f"{image}:/m")
        assert "--restart" in lab.refusal("lab1", "share", "attach", fixed.name, "guest", "/r")
        lab.do("share", "attach", fixed.name, "guest", "/r", "--restart")
        assert lab.shell("guest", "mount -o remount,bind,dev /m; head -c 1 /m/zero | wc -c") == "0"
    script = f"""cd /m; echo x >>old; touch a b; chown 5:6 b; chmod 4755 a; chmod 2755 b; mknod disk b 7 0
        echo x >/tmp/s; chmod 4755 /tmp/s; cp /tmp/s c; ln -s {lab.shared} out; cat out/secret ../secret
        mount -o remount,rw /r; mount -o remount,bind,rw /r; touch /r/new; true"""
    assert lab.shell("guest", script) == ""
    assert not [one for one in directory.iterdir() if one.lstat().st_mode & (stat.S_ISUID | stat.S_ISGID)]
    assert (directory / "b").stat()[4:6] == (5, 6) and not (directory / "disk").exists() and not os.listdir(fixed)
    lab.do("stop", "guest")
    fixed.rmdir()
    fixed.symlink_to(lab.shared)
    assert "symbolic link" in lab.refusal("lab1", "start", "guest")
    assert "shareable_directories" in lab.refusal("lab1", "share", "create", "etc", "/etc", "--host", "lab1")


@pytest.mark.full
@pytest.mark.supports("lxc", "server_snapshots", "volumes")
@pytest.mark.parametrize("image", ["tiny", "tiny-container"])
def test_snapshots_with_a_volume_survive_a_rebuild_a_move_a_resize_and_a_replacement(lab, image, tmp_path):
    def write(text):
        lab.shell("one", f"echo {text} >/root/data; echo {text} | dd of={disk} conv=fsync; sync")

    def restored(name):
        lab.do("snapshot", "restore", "one", name, "--yes")
        return read()

    def read():
        return lab.shell("one", f"cat /root/data; head -n 1 {disk}").split()

    disk = "/dev/vdb" if image == "tiny" else "/mnt/vdb/file"
    lab.do("volume", "create", image, 1)
    lab.launch(image, "one", "--flavor", "small", "--volume", image)
    for name in ("a", "b"):
        write(name)
        lab.do("snapshot", "create", "one", name, "--volumes")
    lab.do("backup", "--all", tmp_path / "backups")
    assert restored("a") == ["a", "a"]
    lab.do("backup", "--all", tmp_path / "backups")  # It must not rely on the changes that were tracked before.
    lab.do("rebuild", "one", image, "--yes")
    assert restored("b") == ["b", "b"]
    lab.do("migrate", "one", *([] if image == "tiny" else ["--cold"]))
    write("c")
    lab.do("snapshot", "create", "one", "c", "--volumes")
    lab.do("restore", tmp_path / "backups", "--server", "one", "--replace", "--yes")
    assert read() == ["a", "a"]
    lab.do("resize", "one", "large", "--confirm")
    for name in ("b", "c"):
        assert restored(name) == [name, name]
        size = "echo $(($(cat /sys/block/vda/size) / 2048))" if image == "tiny" else "df -m / | awk 'END { print $2 }'"
        assert int(lab.shell("one", size)) > 1800
    for name in "abc":
        lab.do("snapshot", "delete", "one", name)
    assert read() == ["c", "c"]
    assert not [
        path
        for host in lab.hosts.values()
        for end in ("kept-*", "*.snapshot*")
        for path in host.state_dir.glob(f"*/*/{end}")
    ]


@pytest.mark.full
@pytest.mark.parametrize("image", ["tiny", "tiny-container"])
def test_a_plan_saves_a_server_with_its_volume_and_one_restore_returns_both(lab, image):
    def write(text):
        lab.shell("one", f"echo {text} >/root/data; echo {text} | dd of={disk} conv=fsync; sync")

    def backups():
        return json.loads(lab.do("backup-plan", "restore", "one", "--list", "--json"))

    disk = "/dev/vdb" if image == "tiny" else "/mnt/vdb/file"
    lab.do("volume", "create", f"of-{image}", 1)
    lab.launch(image, "one", "--flavor", "small", "--volume", f"of-{image}")
    write("saved")
    lab.do("backup-plan", "add", "one")
    [backup] = wait_until(backups, timeout_s=300, interval_s=3)
    assert len(backup["volumes"]) == 1
    wait_until(lambda: not any(one["running"] for one in json.loads(lab.do("backup-plan", "--json"))), timeout_s=60)
    write("later")
    assert "with 1 volume" in lab.do("backup-plan", "restore", "one", "--yes")
    assert lab.shell("one", f"cat /root/data; head -n 1 {disk}").split() == ["saved", "saved"]
    lab.do("rm", "one")
    lab.do("volume", "rm", f"of-{image}", "--yes")


@pytest.mark.full
def test_a_volume_passes_between_containers_and_machines(lab, tmp_path):
    lab.launch(lab.app, "app", "--host", "lab1")
    lab.launch("tiny-container", "box", "--host", "lab2")
    lab.launch("tiny", "vm", "--flavor", "small")
    lab.do("volume", "create", "data", 1)
    assert "mounted on /srv/data" in lab.do("volume", "attach", "data", "app", "--path", "/srv/data")
    lab.shell("app", "echo kept >/srv/data/file")
    lab.do("copy", "app", "twin")
    lab.do("restart", "app")
    assert lab.shell("app", "cat /srv/data/file") == lab.shell("twin", "cat /srv/data/file") == "kept"
    lab.do("volume", "detach", "data")
    lab.do("volume", "attach", "data", "vm")
    lab.shell(
        "vm", "while [ ! -b /dev/vdb ]; do usleep 100000; done; mount /dev/vdb /mnt; mknod /mnt/zero c 1 5; umount /mnt"
    )
    lab.do("volume", "detach", "data")
    lab.do("volume", "attach", "data", "box")
    assert (
        lab.shell("box", "cd /mnt/vdb; stat -c %u file; mount -o remount,bind,dev $PWD; head -c 1 zero | wc -c")
        == "1000\n0"
    )
    lab.shell("box", "cd /mnt/vdb; setsid sleep 600 </dev/null >/dev/null 2>&1 &")
    assert "busy" in lab.refusal("lab1", "volume", "detach", "data")
    print(lab.nova0("lab1", "volume", "extend", "data", "2", check=False))
    lab.shell("box", "echo more >>/mnt/vdb/file && sync")
    lab.do("restart", "box")
    assert lab.shell("box", "cat /mnt/vdb/file; df -m /mnt/vdb | awk 'END { print ($2 > 1800) }'") == "kept\nmore\n1"
    lab.do("volume", "detach", "data")
    lab.do("volume", "attach", "data", "vm")
    lab.shell("vm", "while [ ! -b /dev/vdb ]; do usleep 100000; done; yes | head -c 4096 >/dev/vdb; sync")
    lab.do("volume", "detach", "data")
    assert "ext4" in lab.refusal("lab1", "volume", "attach", "data", "box")
    lab.do("export", "app", tmp_path / "app.tar")
    with tarfile.open(tmp_path / "app.tar") as archive:
        assert archive.getmember("./www").uid == 1000


@pytest.mark.covers("S249")
@pytest.mark.full
def test_an_oci_container_has_its_images_settings_and_runs_programs_without_ssh(lab, tmp_path):
    lab.launch(lab.app, "peer")
    lab.launch(lab.app, "app", "--env", 'ODD= "a" #b ')
    assert (
        lab.shell("app", 'echo "$(id -u) $PWD $HOME $GREETING<$ODD>"; ls /removed; true')
        == '1000 /www /www hello< "a" #b >'
    )
    assert "serving hello as 1001" in lab.do("log", "app")
    assert lab.shell("app", "wget -qO- http://peer/") == "hello"
    assert int(lab.do("exec", "--user", "root", "app", "cat", "/proc/self/uid_map").split()[1]) > 65535
    done = lab.nova0("lab1", "exec", "--json", "app", "sh", "-c", "cat; echo no >&2; exit 7", said="in", check=False)
    assert json.loads(done) == {"exit_code": 7, "stdout": "in", "stderr": "no\n"}
    (tmp_path / "site").mkdir()
    (tmp_path / "site/big").write_bytes(data := os.urandom(5 << 20))
    lab.do("cp", "-r", tmp_path / "site", "app:")
    lab.do("cp", "app:site/big", tmp_path / "back")
    assert (tmp_path / "back").read_bytes() == data
    assert "42" in lab.nova0("lab1", "console", "app", said="echo $((6 * 7))\r")
    lab.do("rebuild", "app", lab.app, "--yes")
    assert lab.shell("app", 'ls; echo "<$ODD>"') == 'index.html\n< "a" #b >'


@pytest.mark.full
def test_the_restart_policy_follows_the_exit_status(lab):
    def launch(name, script, *options):
        lab.do("launch", lab.app, name, "--command", f"'{script}'", *options)

    launch("once", "exit 7")
    launch("third", "echo >>runs; [ $(wc -l <runs) = 3 ]", "--restart", "on-failure")
    launch("always", "true", "--restart", "always")
    for name in ("once", "third"):
        wait_until(
            lambda name=name: lab.servers()[name]["status"] == "SHUTOFF", lambda name=name: lab.do("log", name), 20
        )
    assert lab.do("log", "once").count("error (7)") == 1 and lab.do("log", "third").count("error (1)") == 2
    wait_until(lambda: lab.do("log", "always").count("status 0") > 3, "the container restarts")
    lab.do("stop", "always")


@pytest.mark.full
@pytest.mark.usefixtures("dhcp_server")
def test_an_oci_container_gets_its_address_from_the_lans_dhcp_server(lab, switch):
    lab.nova0("lab1", "network", "lan", "--rm", check=False)
    lab.do("network", "lan", "--dhcp")
    lab.launch(lab.app, "first", "--lan")
    lab.launch(lab.app, "later")
    lab.do("expose", "later", "--lan")
    for address in LEASES:
        wait_until(lambda address=address: fetch(switch, address) == "hello\n", f"a container has {address}")
    assert lab.servers()["first"]["addresses"][0] in LEASES


@pytest.mark.full
def test_a_container_that_reuses_an_address_is_reachable_at_once(lab):
    lab.launch(lab.app, "client", "--host", "lab1")
    addresses = set()
    for _ in range(2):
        addresses.add(address := lab.launch(lab.app, "web", "--host", "lab1"))
        lab.shell("client", f"nc -w 5 {address} 80 </dev/null; true")
        assert lab.shell("web", "cat /sys/class/net/eth0/address") in lab.shell("client", f"ip neigh show {address}")
        lab.do("rm", "web")
    assert len(addresses) == 1


def exporting_daemons(lab):
    """Return the /proc directories of the storage daemons that present a volume to a container."""
    found = []
    for host in lab.hosts.values():
        for process in (Path("/proc", pid) for pid in run("ip", "netns", "pids", host.namespace).split()):
            with suppress(OSError):
                if b'"type": "fuse"' in (process / "cmdline").read_bytes():
                    found.append(process)
    return found


@pytest.mark.full
def test_a_container_keeps_its_path_and_gets_its_settings_back_and_is_unmounted_at_a_shutdown(lab, tmp_path):
    lab.do("volume", "create", "site", 1)
    lab.launch(lab.app, "app", "--host", "lab2", "--volume", "site:/data", "--env", "GREETING=v1")
    lab.shell("app", "echo kept >/data/file")
    [daemon] = exporting_daemons(lab)
    assert " /dev/loop" not in (daemon / "mountinfo").read_text().partition(mounts.SCRATCH)[2]

    lab.do("snapshot", "create", "app", "first")
    server = json.loads(lab.do("show", "app", "--json"))["id"]
    user_data = base64.b64encode(b'{"env": {"GREETING": "v2"}}').decode()
    body = json.dumps({"user_data": user_data, "metadata": {"owner": "kim"}})
    command = [*lab.enter(lab.first), sys.executable, "-c", REBUILD, server, body]
    subprocess.run(command, env=lab.environment("lab1"), check=True)
    wait_until(lambda: lab.servers()["app"]["status"] == "ACTIVE", interval_s=0.5)
    assert lab.shell("app", "echo $GREETING; cat /data/file") == "v2\nkept"
    lab.do("snapshot", "restore", "app", "first", "--yes")
    assert lab.shell("app", "echo $GREETING; cat /data/file") == "v1\nkept"

    lab.shell("app", "echo unsynced >/data/file")
    host = lab.hosts["lab2"]
    environment = lab.environment("lab2") | {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
    for state, daemons in (("running", [ANY]), ("stopping", [])):
        (tmp_path / "systemctl").write_text(f"#!/bin/sh\necho {state}")
        (tmp_path / "systemctl").chmod(0o755)
        subprocess.run([*lab.enter(host), sys.executable, "-m", shutdown.__name__], env=environment, check=True)
        assert exporting_daemons(lab) == daemons
    (host.state_dir / "instances-records/boot-id").write_text("another boot")
    lab.nova0("lab2", "up", "--daemon", timeout_s=180)
    wait_until(lambda: lab.shell("app", "cat /data/file", check=False) == "unsynced", interval_s=0.5)
