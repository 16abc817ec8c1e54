"""Real containers use character devices and nesting, and real guests use a directory that has the setgid bit."""

import os
import shutil
import stat
import tempfile
from pathlib import Path

import pytest

from nova0.host.shares import devices
from tests import oci
from tests.vm.mixed_lab import MixedLab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, oci.needs_tools]
TUN = "/dev/net/tun"


@pytest.fixture(scope="module")
def _lab(switch, capability_cache, tiny_image, root_filesystems, tmp_path_factory):
    lab = MixedLab(switch, capability_cache, tiny_image.manifest.parent, hosts=1, drivers="libvirt,lxc")
    directory, host = tmp_path_factory.mktemp("registry"), lab.first
    lab.shared, lab.app = tmp_path_factory.mktemp("shared"), f"docker://{host.address}:5443/app"
    lab.options |= {
        "NOVA0_SHAREABLE_DIRECTORIES": str(lab.shared),
        "NOVA0_SHAREABLE_DEVICES": "1:5,1:7",  # /dev/zero and /dev/full stand in for an adapter whose numbers change.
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
            yield lab
    finally:
        lab.end()


@pytest.fixture
def lab(_lab):
    yield _lab
    if names := _lab.servers():
        _lab.do("rm", *names)


@pytest.fixture
def by_id():
    """Provide a directory like /dev/serial/by-id."""
    yield (directory := Path(tempfile.mkdtemp(dir="/dev")))
    shutil.rmtree(directory)


def as_root(lab, script):
    return lab.do("exec", "--user", "root", "app", "--", "sh", "-c", script).strip()


@pytest.mark.supports("lxc", "host_devices")
def test_containers_share_the_tun_device_and_the_hosts_node_stays_as_it_is(lab):
    def permissions():
        return os.stat(TUN).st_mode, os.stat(TUN).st_uid, os.stat(TUN).st_gid

    before, nodes = permissions(), set(devices.NODES.glob("*"))
    assert f"share one of its devices: {TUN}" in lab.refusal("lab1", "share", "create", "tun", "/dev/net")
    lab.do("share", "create", "tun", TUN)
    assert "only a container" in lab.refusal("lab1", "launch", "tiny", "vm", "--share", "tun")
    lab.launch(lab.app, "app", "--share", "tun")
    assert lab.shell("app", f": <>{TUN} && id -u") == "1000"
    assert as_root(lab, f"busybox nsenter -S 911 -G 911 sh -c ': <>{TUN} && id -u'") == "911"
    own = set(devices.NODES.glob("*")) - nodes

    lab.launch("tiny-container", "box")
    assert lab.shell("box", f"ls {TUN} || mknod /dev/tun c 10 200 || echo none") == "none"
    lab.do("share", "attach", "tun", "box", "--restart")
    create = "tunctl -t vpn0 >/dev/null && ls /sys/class/net"
    wait_until(lambda: "vpn0" in lab.shell("box", create, check=False), "the container creates an interface")
    boot = lab.shell("box", "touch /dev/before; reboot; echo rebooting", check=False)
    wait_until(lambda: "vpn0" in lab.shell("box", f"[ ! -e /dev/before ] && {create}", check=False), boot)
    assert permissions() == before

    lab.do("share", "detach", "tun", "app", "--restart")
    assert lab.shell("app", f"ls {TUN} || echo none") == "none"
    assert own and not any(one.exists() for one in own)


@pytest.mark.full
def test_a_device_is_followed_by_its_link_and_its_old_numbers_are_revoked(lab, by_id):
    def plug(minor):
        (by_id / "tty").unlink(missing_ok=True)
        os.mknod(by_id / "tty", stat.S_IFCHR | 0o600, os.makedev(1, minor))

    def reports(text):
        return text in " ".join(lab.nova0("lab1", "doctor", check=False).split())

    (link := by_id / "adapter").symlink_to("tty")
    plug(1)
    assert "add 1:1 to shareable_devices" in lab.refusal("lab1", "share", "create", "stick", str(link))
    plug(5)
    lab.do("share", "create", "stick", link)
    lab.launch(lab.app, "app", "--share", "stick:/dev/stick")
    as_root(lab, "touch /dev/kept; mount --bind /dev/stick /dev/kept")
    assert lab.shell("app", "head -c 3 /dev/kept | wc -c") == "3"

    plug(1)  # Another device takes the name.
    wait_until(lambda: lab.shell("app", "head -c 3 /dev/stick | wc -c") == "0", "the node is revoked")
    assert as_root(lab, "chmod 666 /dev/kept; head -c 3 /dev/kept | wc -c") == "0"
    wait_until(lambda: reports("the device of share stick is not a GPU"), "doctor reports the device")
    lab.do("stop", "app")
    assert "shareable_devices" in lab.refusal("lab1", "start", "app")
    (by_id / "tty").unlink()
    lab.do("start", "app")
    wait_until(lambda: reports("the device of share stick is missing"), "doctor reports the missing device")
    for minor in (7, 5):
        plug(minor)
        wait_until(lambda minor=minor: lab.shell("app", "stat -c %T /dev/stick", check=False) == str(minor))
        assert lab.shell("app", "head -c 3 /dev/stick | wc -c") == "3"


@pytest.mark.supports("lxc", "nesting")
def test_only_a_container_with_nesting_can_start_a_container(lab):
    runtime = "unshare -mpf sh -ec 'mount -o rbind / /mnt; cd /mnt; pivot_root . mnt; mount -t proc proc proc; echo $$'"
    assert "share create nesting" in lab.refusal("lab1", "launch", "tiny-container", "box", "--nesting")
    lab.do("share", "create", "nesting")
    lab.launch("tiny-container", "box", "--nesting")
    assert "nesting" in lab.do("show", "box")
    assert lab.shell("box", f"echo kept >/root/data; {runtime}") == "1"
    lab.do("share", "detach", "nesting", "box", "--restart")
    wait_until(lambda: lab.shell("box", "cat /root/data", check=False) == "kept", "the container has restarted")
    assert "Operation not permitted" in lab.shell("box", f"{runtime} 2>&1; true")


@pytest.mark.parametrize("image", ["tiny", "tiny-container"])
def test_a_guest_keeps_the_setgid_bit_of_directories_only(lab, image):
    (directory := lab.shared / image).mkdir()
    os.chown(directory, 0, 4321)
    directory.chmod(0o2775)
    lab.do("share", "create", image, directory)
    lab.launch(image, "guest", "--share", image if image == "tiny" else f"{image}:/mnt")
    mount = f"mount -t virtiofs {image} /mnt" if image == "tiny" else "true"
    # Unlike GNU's chmod, that of BusyBox clears the bit if the mode is 775.
    script = "mkdir a; chmod g+w a; chmod 2775 a; touch a/file; cp -a a b; chmod 2755 a/file || echo refused"
    assert lab.shell("guest", f"set -e; {mount}; cd /mnt; {script}") == "refused"
    assert [(directory / name).stat()[0:6:5] for name in "ab"] == [(stat.S_IFDIR | 0o2775, 4321)] * 2
    assert not (directory / "a/file").stat().st_mode & stat.S_ISGID
