"""Alerts with real guests, a real SMTP server and the production timings. It takes about 15 minutes, mostly idle."""

import json
import os
import signal
import sqlite3
from contextlib import closing
from datetime import datetime

import pytest

from tests import alert_receivers, oci
from tests.vm.hosts import run
from tests.vm.mixed_lab import MixedLab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long, pytest.mark.timeout(2400)]
WAIT_S = 400


@pytest.fixture
def lab(switch, capability_cache, tiny_image, root_filesystems, tmp_path):
    made = MixedLab(switch, capability_cache, tiny_image.manifest.parent, drivers="libvirt,lxc")
    # A plan would otherwise try again only after an hour.
    made.options |= alert_receivers.overriding(tmp_path, {"nova0.controller.compute.backup_plans": "RETRY_S = 1"})
    inside = ["ip", "netns", "exec", made.first.namespace]
    with (
        alert_receivers.webhook(tmp_path / "webhook", inside) as made.webhook,
        alert_receivers.smtp(tmp_path / "smtp", inside) as made.smtp,
    ):
        try:
            made.start()
            made.do("image", "add", root_filesystems["exe"], "--name", "tiny-container")
            image = oci.build(tmp_path / "oci")
            for version in (1, 2):
                run("umoci", "config", "--image", image, f"--config.env=VERSION={version}")
                run("skopeo", "copy", f"oci:{image}", f"oci-archive:{tmp_path}/app{version}.tar")
                made.do("image", "add", tmp_path / f"app{version}.tar", "--name", f"app{version}")
            for destination in (made.webhook, made.smtp):
                made.do("alert", "add", destination.url)
            yield made
        finally:
            made.end()


def stored_issues(lab):
    with closing(sqlite3.connect(lab.first.state_dir / "store.sqlite")) as store:
        return "".join(value for (value,) in store.execute("SELECT value FROM fact WHERE name = 'health_issues'"))


def test_a_healthy_cloud_is_silent_and_each_fault_is_one_message_and_one_more_at_its_end(lab):
    received = []

    def next_message(side, text):
        """Return the seconds from the detection to the message."""
        message = lab.webhook.wait_for(len(received) + 1, WAIT_S)
        received.append(message)
        assert text in message[side][0]["what"] and not message["ended" if side == "began" else "began"], message
        wait_until(lambda: len(lab.smtp.messages()) == len(received), lab.smtp.messages)
        assert lab.smtp.messages()[-1]["Subject"].split() == message["title"].split()
        detected = message[side][0]["until" if side == "ended" else "since"]
        return (datetime.fromisoformat(message["time"]) - datetime.fromisoformat(detected)).total_seconds()

    lab.do("volume", "create", "data", 1)
    lab.launch("tiny-container", "box", "--volume", "data:/data")
    lab.launch("tiny", "vm", "--host", "lab1")
    for line in ("stop vm box", "start vm box", "migrate vm", "snapshot create vm one", "snapshot create box one"):
        lab.do(*line.split())
    lab.launch("app1", "app", "--restart", "always", "--host", "lab1")
    for line in ("update app app2 --watch 2", "drain lab1 --restart", "undrain lab1"):
        lab.do(*line.split())
    boots = lab.do("log", "vm").count("nova0-tiny ready:")
    for name in ("box", "vm"):
        lab.shell(name, "(sleep 1; reboot) >/dev/null 2>&1 &")
    wait_until(lambda: lab.do("log", "vm").count("nova0-tiny ready:") > boots, timeout_s=WAIT_S, interval_s=2)
    for name in ("lab2", "lab1"):
        lab.nova0(name, "down", timeout_s=180)
        lab.nova0(name, "up", "--daemon", timeout_s=180)
    wait_until(lambda: {one["status"] for one in lab.servers().values()} == {"ACTIVE"}, lab.servers)

    # Any message about the steps above would arrive before this one.
    lab.shell("box", "dd if=/dev/zero of=/data/full bs=1M", check=False)
    assert next_message("began", "full") <= 60
    lab.shell("box", "rm /data/full; sync")
    assert next_message("ended", "full") <= 60

    lab.do("quota", "snapshots=0")
    lab.do("backup-plan", "add", "--volume", "data")
    assert next_message("began", "SnapshotLimitExceeded") <= 60
    lab.do("quota", "snapshots=default")
    assert next_message("ended", "SnapshotLimitExceeded") <= 60

    assert json.loads(lab.do("show", "vm", "--json"))["host"] == "lab2"
    lab.kill_agents("lab2")
    wait_until(lambda: "the host is down" in stored_issues(lab), timeout_s=WAIT_S, interval_s=0.5)
    for process in ("up", "controller", "host"):
        os.kill(lab.lock_holder("lab1", process), signal.SIGKILL)
    assert len(lab.webhook.messages()) == len(received)
    lab.do("up", "--daemon")
    next_message("began", "the host is down")
    lab.nova0("lab2", "up", "--daemon", timeout_s=180)
    assert next_message("ended", "the host is down") <= 60
