"""Real containers move between two hosts with their volumes, and the data stays intact."""

import json

import pytest

from tests import oci
from tests.vm.mixed_lab import MixedLab
from tests.vm.test_operations import RealCloud

pytestmark = [pytest.mark.root, pytest.mark.full, oci.needs_tools]
WRITE = "head -c 8388608 /dev/urandom >/data/{name}; cd /data; sha256sum {name} >>sums"


@pytest.fixture(scope="module")
def lab(switch, tiny_image, tmp_path_factory):
    lab, directory = MixedLab(switch, None, tiny_image.manifest.parent, 2), tmp_path_factory.mktemp("registry")
    del lab.options["NOVA0_COMPUTE_DRIVER"]  # The second host gets its driver from the printed command.
    app = f"docker://{lab.first.address}:5443/app"
    lab.options["SSL_CERT_FILE"] = str(oci.certificate(directory, lab.first.address))
    try:
        with oci.registry(directory, f"{lab.first.address}:5443", lab.first.namespace, {"app": oci.build(directory)}):
            said = lab.do("up", "--daemon", "--host", "lab1", "--driver", "lxc")
            *command, token = lab.do("token").split()
            assert command == ["nova0", "join", "--auto-drivers", "lxc", "-", "<<<"] and " ".join(command) in said
            lab.nova0("lab2", *command[1:-1], "--daemon", "--host", "lab2", said=token)
            lab.nova0("lab1", "image", "add", app, "--registry-user", oci.USER, said=oci.PASSWORD)
            lab.do("volume", "create", "data", 1)
            lab.launch(app, "app", "--volume", "data:/data", "--host", "lab1")
            if places(lab)[1] != "lab1":
                lab.do("stop", "app")
                lab.do("volume", "migrate", "data", "lab1")
                lab.do("start", "app")
            yield lab
    finally:
        lab.end()


def places(lab):
    """Return the hosts of the container and of its volume."""
    hosts = json.loads(lab.do("hosts", "--json"))
    [server], [volume] = ([one["name"] for one in hosts if has(one)] for has in (has_server, has_volume))
    return server, volume


def has_server(host):
    return host["servers"]


def has_volume(host):
    return any(pool["volumes"] for pool in host["pools"])


def assert_intact(lab, server="app"):
    assert set(lab.shell(server, "cd /data; sha256sum -c sums").split()[1::2]) == {"OK"}


def test_a_container_and_its_volume_leave_a_drained_host_and_come_back(lab):
    assert "drivers lxc" in " ".join(lab.do("host", "show", "lab2").split())
    lab.shell("app", WRITE.format(name="first"))
    lab.do("snapshot", "create", "app", "before")
    refusal = lab.refusal("lab1", "volume", "migrate", "data", "lab2")
    assert "`nova0 stop " in refusal and "could not mirror" not in refusal
    assert "Use --restart" in lab.refusal("lab1", "drain", "lab1") and places(lab) == ("lab1", "lab1")

    lab.shell("app", WRITE.format(name="unsynced"))
    said = lab.do("drain", "lab1", "--restart")
    assert "app was restarted on lab2" in said and "volume data is in lab2@" in said and "lab1 is empty" in said
    assert places(lab) == ("lab2", "lab2")
    assert_intact(lab)

    lab.shell("app", WRITE.format(name="third"))
    assert "Nothing was changed" in lab.refusal("lab1", "migrate", "app", "--cold", "--with-volumes")
    lab.do("undrain", "lab1")
    said = lab.do("migrate", "app", "--cold", "--with-volumes")
    assert "app is on lab1" in said and places(lab) == ("lab1", "lab1")
    assert_intact(lab)
    assert lab.shell("app", "wc -l </data/sums") == "3"


def test_a_volume_follows_a_container_that_has_already_left(lab):
    lab.shell("app", WRITE.format(name="left"))
    lab.do("migrate", "app", "lab2", "--cold")
    assert places(lab) == ("lab2", "lab1") and "Use --restart" in lab.refusal("lab1", "drain", "lab1")
    lab.do("drain", "lab1", "--restart")
    lab.do("undrain", "lab1")
    assert places(lab) == ("lab2", "lab2")
    assert_intact(lab)


def test_a_copy_gets_the_data_of_the_volume(lab):
    lab.shell("app", WRITE.format(name="copied"))
    lab.do("copy", "app", "twin")
    assert_intact(lab, "twin")
    lab.do("rm", "twin")


def test_a_reset_removes_a_running_container_and_its_volume(lab, root_filesystems):
    lab.do("image", "add", root_filesystems["exe"], "--name", "tiny")  # RealCloud looks for this image.
    with lab.first.inside():
        api = RealCloud(lab)
        [(project,)] = api.sql("SELECT project_id FROM instance WHERE name = 'app'")
        operation = api.request("POST", "/nova0/v1/operations/reset", {"project_id": project}).json()["operation"]
    lab.do("operation", "wait", operation["id"])
    assert not any(has_server(host) or has_volume(host) for host in json.loads(lab.do("hosts", "--json")))
