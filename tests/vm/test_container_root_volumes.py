"""Real containers have their root disks in a real Ceph, and survive the loss of their host."""

import os
import re
import signal
from contextlib import contextmanager

import pytest

from nova0.host.virt.lxc import volume_mount
from nova0.system.container_ids import COMMON_ID
from tests import ceph, oci
from tests.operations.client import HOST
from tests.vm.application_lab import CRASH, ApplicationLab
from tests.vm.hosts import run
from tests.vm.test_lan_names import resolve
from tests.vm.test_operations import RealCloud
from tests.waiting import wait_until

pytestmark = [
    pytest.mark.root,
    pytest.mark.full,
    oci.needs_tools,
    pytest.mark.skipif(not ceph.is_installed(), reason="no Ceph"),
]
# The writer reports a number only after it has synced that line on the root disk and on the volume.
WRITER = """n=$(wc -l </numbers); while n=$((n + 1)); do
for file in /numbers /data/numbers; do echo $n >>$file && sync $file || exit; done
echo wrote $n. >/dev/console; usleep 20000; done"""


class CephLab(ApplicationLab):
    """lab1 manages Ceph, and lab3 has a file pool. lab1 and lab2 also have the libvirt driver."""

    def environment(self, name):
        return super().environment(name) | ({"NOVA0_COMPUTE_DRIVER": "libvirt,lxc"} if name != "lab3" else {})


@pytest.fixture(scope="module")
def _cloud(switch, capability_cache, tiny_image, root_filesystems, tmp_path_factory):
    cluster = ceph.Cluster(cephx=True, host="10.77.0.1", inside=("ip", "netns", "exec", switch.namespace))
    directory = tmp_path_factory.mktemp("oci")
    lab = CephLab(switch, capability_cache, tiny_image.manifest.parent, directory, hosts=3)
    try:
        lab.backends = {"lab1": f"ceph:rbd:{cluster.pool('volumes')}", "lab2": "", "lab3": "local:file"}
        lab.options |= {"NOVA0_SELF_FENCE_S": "12", "NOVA0_SHAREABLE_DIRECTORIES": str(tmp_path_factory.getbasetemp())}
        with oci.registry(directory, f"{lab.remote.address}:5443", lab.remote.namespace, {}, auth={}):
            lab.start()
            lab.do("image", "add", root_filesystems["exe"], "--name", "tiny-container")
            with lab.first.inside():
                cloud = RealCloud(lab)
                cloud.ceph = cluster
                specs = {"extra_specs": {"nova0:root_on_volume": "true"}}
                assert cloud.request("POST", "/v2.1/flavors/small/os-extra_specs", specs).ok
                set_pool(cloud, cloud.request("GET", "/volume/v3/types/default").json()["volume_type"]["id"], "ceph")
                lab.do("network", "lan", "10.77.0.200-10.77.0.209")
                yield cloud
    finally:
        lab.end()
        cluster.remove()


@pytest.fixture
def cloud(_cloud):
    yield _cloud
    for log in (log for directory in _cloud.host_dirs.values() for log in directory.glob("log/*.log")):
        print(*re.findall(".* (?:WARNING|ERROR) .*", log.read_text())[-4:], sep="\n")
    _cloud.clear()
    for name, directory in _cloud.host_dirs.items():
        wait_until(lambda path=directory: not list(path.glob("lxc/*/guest.json")), f"{name} has no containers")
        wait_until(lambda name=name: not _cloud.connectors(name), f"{name} has no connectors")
        assert not re.search(rf"disk\.pid.*{directory}", run("ps", "-eww", "-o", "args="))
        assert not list(directory.glob("volume-copies/*"))


def set_pool(cloud, volume_type, pool):
    specs = {"extra_specs": {"volume_backend_name": pool}}
    assert cloud.request("POST", f"/volume/v3/types/{volume_type}/extra_specs", specs).ok


def launch(cloud, image, name, host, *options):
    """Return the ID of a new container whose root is a volume."""
    return cloud.lab.json("launch", image, name, "--flavor", "small", "--host", host, *options)["id"]


def root_of(cloud, server):
    return cloud.sql("SELECT volume_id FROM volume_attachment WHERE server_id = ? AND boot_index = 0", server)[0][0]


def launch_writer(cloud, image, name, host, *options):
    """Launch a container with a LAN name and a further volume, in which WRITER runs."""
    lab = cloud.lab
    lab.do("volume", "create", name, 1)
    server = launch(cloud, image, name, host, "--volume", f"{name}:/data", *options)
    lab.shell(name, f"cat >/writer <<'END'\n{WRITER}\nEND\n: >/numbers; sync")
    lab.shell(name, "setsid sh /writer >/dev/null 2>&1 </dev/null &")
    wait_until(lambda: acknowledged(cloud, host, server) > 3, lambda: lab.do("log", name))
    return server, lab.json("expose", name, "--lan")["lan_address"]


def acknowledged(cloud, host, server):
    log = (cloud.host_dirs[host] / "lxc" / server / "console.log").read_text(errors="replace")
    return int(["0", *re.findall(r"wrote (\d+)\.", log)][-1])


def runs_on(cloud, host, server):
    return not (cloud.host_dirs[host] / "lxc" / server / "exit-status").exists()


def assert_survived(cloud, switch, name, address, last):
    """Assert that a container has each acknowledged number and at most one more, and answers under its name."""
    for file in ("/numbers", "/data/numbers"):
        found = cloud.lab.shell(name, f"cat {file}").split()
        assert found == [str(number + 1) for number in range(len(found))] and len(found) in (last, last + 1)
    wait_until(lambda: resolve(switch, f"{name}.local") == address, "the name is published again")
    ping = ("ip", "netns", "exec", switch.namespace, "busybox", "ping", "-c", "1", "-W", "1", address)
    wait_until(lambda: "1 packets received" in run(*ping, check=False), "the LAN address answers")


@contextmanager
def stopped(*pids):
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in reversed(pids):
            os.kill(pid, signal.SIGCONT)


def agents_of(cloud, host):
    return cloud.lab.lock_holder(host, "up"), cloud.lab.pid(host, "host")


@pytest.mark.supports("lxc", "container_root_volumes")
def test_a_system_container_keeps_its_root_volume_through_its_life(cloud, tmp_path):
    lab = cloud.lab
    lab.launch("tiny", "local", "--container", "--host", "lab3")  # It takes the first range of IDs there.
    server = launch(cloud, "tiny", "box", "lab2", "--container")
    assert not list(cloud.host_dirs["lab2"].glob("lxc/*/*.img"))
    lab.shell("box", "echo first >/file; chown 12:34 /file")
    state = "cat /file; stat -c %u:%g /file /etc"
    lab.do("snapshot", "create", "box", "first")
    lab.do("stop", "box")
    (note := tmp_path / "note").write_text("copied\n")
    lab.do("cp", note, "box:/note")
    lab.do("volume", "extend", root_of(cloud, server), 2)
    lab.do("start", "box")
    assert int(lab.shell("box", "df -m / | tail -n 1").split()[1]) > 1800

    lab.do("migrate", "box", "lab3", "--cold")
    assert lab.shell("box", f"{state}; cat /note").split() == ["first", "12:34", "0:0", "copied"]
    assert lab.shell("box", "cat /proc/self/uid_map").split()[1] == str(0x7001_0000)
    lab.shell("box", "echo second >/file")
    lab.do("backup", "--all", backups := tmp_path / "backups")
    lab.do("snapshot", "restore", "box", "first", "--yes")
    assert lab.shell("box", "cat /file") == "first"
    lab.do("restore", backups, "--server", "box", "--replace", "--yes")
    lab.do("restore", backups, "--server", "box", "--as", "restored", "--yes")
    lab.do("copy", "box", "twin")
    for name in ("box", "restored", "twin"):
        if lab.servers()[name]["status"] == "SHUTOFF":
            lab.do("start", name)
        assert lab.shell(name, state).split() == ["second", "12:34", "0:0"]

    image = cloud.show(lab.servers()["local"]["id"])["image"]["id"]
    root = {"source_type": "image", "destination_type": "volume", "uuid": image, "boot_index": 0, "volume_size": 1}
    refused = cloud.create(imageRef="", block_device_mapping_v2=[root | {"tag": "root"}])
    assert refused.status == 400 and "root volume of a container cannot have a tag" in str(refused.body)
    assert "as the root disk of box" in lab.refusal("lab1", "volume", "attach", root_of(cloud, server), "local")
    cloud.do(server, "rebuild", {"imageRef": image})
    assert lab.shell("box", "test -e /file || echo gone") == "gone"

    blank = cloud.new_volume()  # A root volume is never formatted.
    action = f"/volume/v3/volumes/{blank}/action"
    assert cloud.request("POST", action, {"os-set_image_metadata": {"metadata": {"hw_vm_mode": "exe"}}}).ok
    assert cloud.request("POST", action, {"os-set_bootable": {"bootable": True}}).ok
    mapping = {"source_type": "volume", "destination_type": "volume", "uuid": blank, "boot_index": 0}
    failed = cloud.create(imageRef="", block_device_mapping_v2=[mapping])
    assert "has no ext4 file system" in cloud.rested(failed.server)["fault"]["message"]


def test_the_image_of_a_local_container_becomes_a_root_volume_that_is_shelved_and_has_a_share(cloud, tmp_path):
    lab = cloud.lab
    lab.launch("tiny", "local", "--container")
    lab.shell("local", "echo old >/file; chown 12:34 /file; chmod 4755 /file")
    image = cloud.act(lab.servers()["local"]["id"], "createImage", {"name": "converted"}).body["image_id"]
    cloud.wait_idle()
    server = launch(cloud, image, "box", "lab1")
    lab.do("image", "rm", image)
    cloud.do(server, "shelve")
    cloud.do(server, "unshelve", {"host": "lab1"})
    (tmp_path / "setuid").touch()
    (tmp_path / "setuid").chmod(0o4755)  # The share then needs bindfs, and the container runs with other IDs.
    lab.do("share", "create", "files", tmp_path, "--host", "lab1")
    lab.do("share", "attach", "files", "box", "/files", "--restart")
    state = "cat /file; stat -c %u:%g:%a /file; ls /files; cat /proc/self/uid_map"
    assert lab.shell("box", state).split()[:5] == ["old", "12:34:4755", "setuid", "0", str(COMMON_ID)]


def test_an_oci_container_is_changed_updated_and_restarted_in_an_encrypted_file_pool(cloud):
    lab, (first, _) = cloud.lab, cloud.lab.push()
    kind = cloud.request("POST", "/volume/v3/types", {"volume_type": {"name": "secret"}}).json()["volume_type"]["id"]
    encryption = {"encryption": {"provider": "luks", "control_location": "front-end"}}
    assert cloud.request("POST", f"/volume/v3/types/{kind}/encryption", encryption).ok
    set_pool(cloud, kind, "local")
    image = lab.json("image", "add", lab.app)["id"]
    root = {"source_type": "image", "destination_type": "volume", "uuid": image, "boot_index": 0, "volume_size": 2}
    server = cloud.boot(name="web", imageRef="", block_device_mapping_v2=[root | {"volume_type": kind}])
    assert cloud.volume(root_of(cloud, server))["encrypted"]
    lab.shell("web", "echo kept >/marker")
    assert "does not exist in the container" in lab.refusal("lab1", "set", "web", "--user", "nobody")
    lab.do("set", "web", "--user", "web", "--restart", "always", "--command", "'sleep 999 & wait'", "--stop-timeout", 1)
    assert lab.shell("web", "id -u; cat /marker; stat -c %u /www").split() == ["1000", "kept", "1000"]
    assert lab.do("exec", "--user", "root", "web", "--", "id", "-u").strip() == "0"
    lab.do("set", "web", "--user", "root", "--command", "'echo >>/starts; [ $(wc -l </starts) -gt 2 ] && sleep 999'")
    wait_until(lambda: lab.shell("web", "wc -l </starts", check=False) == "3", "the restart policy applies")
    lab.do("set", "web", "--command", "", "--restart", "no")

    lab.push(CRASH)
    assert "previous version runs again" in lab.refusal("lab1", "update", "web", "--rollback", "--discard-data")
    assert (lab.version("web"), lab.shell("web", "cat /marker")) == (first, "kept")
    last, _ = lab.push()
    lab.do("update", "web", "--discard-data", "--watch", 1)
    assert (lab.version("web"), lab.shell("web", "test -e /marker || echo gone")) == (last, "gone")


def test_containers_fence_themselves_without_their_agent_and_arrive_with_every_write(cloud, switch):
    lab, _ = cloud.lab, cloud.lab.push()
    writers = {
        "box": launch_writer(cloud, "tiny", "box", "lab2", "--container"),
        "web": launch_writer(cloud, lab.app, "web", "lab2", "--restart", "always"),
    }
    paused, bystander = (launch(cloud, "tiny", name, "lab2", "--container") for name in ("paused", "bystander"))
    cloud.do(paused, "pause")
    protected = {paused, *(server for server, _ in writers.values())}
    for server in protected:
        assert cloud.request("POST", f"/v2.1/servers/{server}/metadata", {"metadata": {"HA_Enabled": "True"}}).ok
    promised = "SELECT self_fence FROM host WHERE host = 'lab2'"
    wait_until(lambda: all(one in cloud.sql(promised)[0][0] for one in protected), "lab2 promises to fence them")

    link = ("ip", "-n", switch.namespace, "link", "set", "p2")
    with stopped(*agents_of(cloud, "lab2")):
        run(*link, "down")  # From now on, each request to Ceph hangs.
        try:
            wait_until(lambda: not any(runs_on(cloud, "lab2", one) for one in protected), "the watchdog kills them")
            assert runs_on(cloud, "lab2", bystander)
            last = {name: acknowledged(cloud, "lab2", server) for name, (server, _) in writers.items()}
            wait_until(lambda: all(cloud.show(one)[HOST] != "lab2" for one in protected), "they move", timeout_s=180)
            cloud.wait_idle()
            for name, (_, address) in writers.items():
                assert_survived(cloud, switch, name, address, last[name])
        finally:
            run(*link, "up")
    directory = cloud.host_dirs["lab2"] / "lxc"
    wait_until(lambda: not any((directory / one).exists() for one in protected), "lab2 cleans up", timeout_s=120)
    for name, (_, address) in writers.items():
        assert_survived(cloud, switch, name, address, last[name])
    assert lab.shell("bystander", "echo works >/file; sync; cat /file") == "works"


def test_a_container_that_still_runs_cannot_write_after_a_manual_evacuation(cloud, switch):
    server, address = launch_writer(cloud, "tiny", "box", "lab3", "--container")
    with stopped(*agents_of(cloud, "lab3")):  # The container keeps running, and reaches Ceph.
        cloud.fence("lab3")
        assert cloud.ask(server, "evacuate", "POST", "/action", {"evacuate": {}}, version="2.94").status == 200
        assert cloud.rested(server)[HOST] != "lab3"
        sockets = [str(one) for one in cloud.host_dirs["lab3"].glob("images/_nbd/*")]
        wait_until(lambda: any(map(volume_mount.waits_of, sockets)), "Ceph refuses the old container's writes")
        last = acknowledged(cloud, "lab3", server)
    wait_until(lambda: not (cloud.host_dirs["lab3"] / "lxc" / server).exists(), "lab3 cleans up", timeout_s=120)
    assert_survived(cloud, switch, "box", address, last)


def test_a_container_is_deleted_or_restarted_after_its_storage_or_its_controller_has_hung(cloud):
    lab = cloud.lab
    server, _ = launch_writer(cloud, "tiny", "box", "lab3", "--container")
    assert cloud.request("POST", f"/v2.1/servers/{server}/metadata", {"metadata": {"HA_Enabled": "True"}}).ok
    wait_until(lambda: server in cloud.sql("SELECT self_fence FROM host WHERE host = 'lab3'")[0][0])
    controller = lab.lock_holder("lab1", "up"), lab.pid("lab1", "controller")
    with stopped(*controller, lab.pid("lab1"), *agents_of(cloud, "lab2")):  # lab3 has no majority.
        wait_until(lambda: not runs_on(cloud, "lab3", server), "lab3 fences itself")
        last = acknowledged(cloud, "lab3", server)
    wait_until(lambda: lab.shell("box", "wc -l </numbers", check=False) in (str(last), str(last + 1)), timeout_s=120)
    assert (cloud.rested(server)["status"], cloud.show(server)[HOST]) == ("ACTIVE", "lab3")

    lab.shell("box", "setsid sh /writer >/dev/null 2>&1 </dev/null &")
    with stopped(cloud.ceph.osd.pid):
        assert cloud.act(server, "forceDelete").status == 202
        wait_until(lambda: not (cloud.host_dirs["lab3"] / "lxc" / server).exists(), "it is killed", timeout_s=55)
    cloud.ceph.run("rados", "-p", "volumes", "ls")  # This waits until the OSD serves requests again.
    cloud.wait_idle()
    for (volume,) in cloud.sql("SELECT id FROM volume WHERE status = 'error_deleting'"):  # Its deletion has timed out.
        assert cloud.request("POST", f"/volume/v3/volumes/{volume}/action", {"os-force_delete": {}}).ok
