"""A real guest moves from one nova0 cloud to another through the standard APIs, over TLS."""

import json
import shutil
import subprocess
import uuid
from functools import partial

import pytest
import yaml

from tests.stock_client import clients_bin
from tests.vm.test_three_hosts import Lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long]
CLOUDS = ".config/openstack/clouds.yaml"


@pytest.fixture(scope="module")
def lab(switch, capability_cache, tiny_image):
    """Start a cloud on each of two machines. lab2 knows the cloud on lab1 as `old`, and has the same SSH key."""
    made = Lab(switch, capability_cache, tiny_image.manifest.parent, hosts=2)
    old, new = (host.state_dir for host in made.hosts.values())
    try:
        made.nova0("lab1", "up", "--daemon", "--public", made.first.address, timeout_s=300)
        for directory in ("build", ".ssh"):
            shutil.copytree(old / directory, new / directory)
        made.nova0("lab2", "up", "--daemon", timeout_s=300)
        document = yaml.safe_load((new / CLOUDS).read_text())
        document["clouds"]["old"] = yaml.safe_load((old / CLOUDS).read_text())["clouds"]["nova0"]
        (new / CLOUDS).write_text(yaml.safe_dump(document))
        yield made
    finally:
        for name in made.hosts:
            made.nova0(name, "destroy", "--force", "--purge", "--yes", check=False, timeout_s=150)


@pytest.mark.parametrize("name", ["local-root", "root-volume"])
def test_the_data_on_the_root_disk_and_on_a_volume_arrives(lab, name):
    old, new = (partial(lab.nova0, host, timeout_s=600) for host in lab.hosts)

    def inventory():
        lists = (("image", "list"), ("volume", "list"), ("volume", "list", "--snapshots"), ("ps",))
        return {(one["id"], one["status"]) for words in lists for one in json.loads(old(*words, "--json"))}

    if name == "root-volume":
        command = [clients_bin() / "openstack", "--os-cloud", "nova0-admin", "image", "set", "tiny"]
        command = [*lab.enter(lab.first), *command, "--property", "nova0_root_on_volume=true"]
        subprocess.run(command, env=lab.environment("lab1"), check=True)
    on_root, on_volume = uuid.uuid4().hex, uuid.uuid4().hex
    old("volume", "create", f"{name}-data", "1")
    old("launch", "tiny", name, "--volume", f"{name}-data")
    old("ssh", name, f"echo {on_root} >/root/kept && echo {on_volume} | dd of=/dev/vdb bs=1M seek=900 && sync")
    old("stop", name)
    before = inventory()
    summary = json.loads(new("import", "--from-cloud", "old", name, "--yes", "--json"))
    assert (summary["image_id"] is None) == (name == "root-volume")
    read = "cat /root/kept && dd if=/dev/vdb bs=1M skip=900 count=1 | head -n 1"
    found = wait_until(lambda: new("ssh", name, read, check=False), lambda: new("log", name)[-1500:], 300, 1)
    assert found.split() == [on_root, on_volume] and inventory() == before
    new("rm", name)
