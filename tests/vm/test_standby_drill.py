"""Two machines with real guests: the controller is lost under load, its standby is promoted, and it returns."""

import json
import os
import signal
import time
from itertools import count

import pytest

from tests.machine import drill_text
from tests.vm.test_three_hosts import Lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.full]


@pytest.fixture
def lab(switch, capability_cache, tiny_image):
    made = Lab(switch, capability_cache, tiny_image.manifest.parent, hosts=2)
    yield made
    for name in made.hosts:  # Either machine can be the controller by now.
        for words in (("destroy", "--force"), ("leave", "--without-controller")):
            made.nova0(name, *words, "--purge", "--yes", check=False, timeout_s=150)


def drill(lab, host, name):
    return lab.nova0(host, *drill_text("standby.md", name).split()[2:], timeout_s=200)


def test_guests_keep_running_through_a_promotion(lab):
    def boot_id(host, server):
        return lab.nova0(host, "exec", server, "--", "cat", "/proc/sys/kernel/random/boot_id", timeout_s=200)

    lab.start()
    for name in lab.hosts:
        lab.nova0("lab1", "launch", "tiny", f"on-{name}", "--host", name, timeout_s=200)
    before = {name: boot_id("lab1", f"on-{name}") for name in lab.hosts}
    drill(lab, "lab1", "add")
    acknowledged, began = {}, time.monotonic()
    for number in count():  # The changes go on for longer than may be lost.
        lab.nova0("lab1", "flavor", "add", f"f{number}", "--cpus", "1", "--memory", "128M", "--disk", "1G")
        acknowledged[f"f{number}"] = time.monotonic()
        if time.monotonic() - began > 15:
            break
    for process in ("up", "controller", "host"):
        os.kill(lab.lock_holder("lab1", process), signal.SIGKILL)
    killed = time.monotonic()
    wait_until(lambda: lab.agents("lab2")["lab1/controller"] == "down", "lab2 notices the loss")

    drill(lab, "lab2", "promote")
    kept = {one["name"] for one in json.loads(lab.nova0("lab2", "flavor", "--json"))}
    lost_s = max((killed - moment for name, moment in acknowledged.items() if name not in kept), default=0)
    print(f"\nthe oldest lost change was {lost_s:.1f} s old")
    assert lost_s <= 10
    assert "now a plain host" in drill(lab, "lab1", "return")
    wait_until(lambda: lab.agents("lab2")["lab1/host"] == "up", "lab1 is back as a host")
    lab.nova0("lab2", "store", "accept", "--adopt")
    key = lab.first.state_dir / ".ssh"
    (lab.hosts["lab2"].state_dir / ".ssh").mkdir(0o700, exist_ok=True)
    for path in key.glob("nova0_*"):
        (lab.hosts["lab2"].state_dir / ".ssh" / path.name).write_bytes(path.read_bytes())
        (lab.hosts["lab2"].state_dir / ".ssh" / path.name).chmod(0o600)
    assert {name: boot_id("lab2", f"on-{name}") for name in lab.hosts} == before
    lab.nova0("lab2", "launch", "tiny", "after", "--host", "lab1", timeout_s=200)
