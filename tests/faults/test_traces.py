"""The path of a request through real processes, with and without API workers, and with a host that fails."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import time

import pytest
import requests

from nova0.cli.cloud import clouds
from tests.faults.processes import Cloud
from tests.slowness import slowness
from tests.timing import also_timed
from tests.waiting import wait_until

BOOT = [  # in this order, with others between them
    ("client", "api", "POST /v2.1/servers"),
    ("api", "conductor", "boot"),
    ("conductor", "conductor", "schedule"),
    ("conductor", "scheduler", "select"),
    ("conductor", "conductor", "prepare"),
    ("conductor", "mesh", "compute.prepare"),
    ("mesh", "agent", "prepare"),
    ("agent", "hypervisor", "define"),
    ("agent", "conductor", "conductor.may_start"),
    ("agent", "hypervisor", "start"),
    ("conductor", "conductor", "start"),
    ("conductor", "conductor", "finish"),
]


@pytest.fixture(scope="module", params=[0, 2], ids=["alone", "workers"])
def cloud(request, tmp_path_factory):
    made = Cloud(tmp_path_factory.mktemp("cloud"))
    made.controller.options["NOVA0_API__API_WORKERS"] = str(request.param)
    try:
        yield made.start()
    finally:
        made.stop()


def trace_of(cloud, answer):
    """Once it is over; each look is a connection of its own, which any worker may take."""
    url = f"{cloud.url}/nova0/v1/traces/{answer.headers['X-Openstack-Request-Id']}"

    def finished():
        found = requests.get(url, headers=cloud.session.headers, timeout=30).json().get("trace")
        return found if found and found["finished"] else None

    return wait_until(finished, "its trace is finished")


def boot(cloud, name):
    return cloud.session.post(f"{cloud.url}/v2.1/servers", json=cloud.boot_body(name))


def hops(trace):
    return [(span["from"], span["to"], span["name"]) for span in trace["spans"]]


@pytest.mark.covers("S362")
def test_a_boot_is_followed_from_the_client_to_the_hypervisor(cloud):
    answer = boot(cloud, "followed")
    trace = trace_of(cloud, answer)
    assert [hop for hop in hops(trace) if hop in BOOT] == BOOT and trace["missing"] == []
    assert cloud.server(answer.json()["server"]["id"])["status"] == "ACTIVE"
    starts = [span["start_ms"] for span in trace["spans"]]
    assert starts == sorted(starts) and starts[0] == 0
    for span in trace["spans"]:
        end = span["start_ms"] + span["duration_ms"]
        if span["to"] == "mesh":
            call_end = end
        if span["from"] in ("mesh", "agent"):
            assert span["host"] == "lab1" and end <= call_end + 0.01


def test_a_call_that_the_api_makes_itself_is_followed_too(cloud):
    answer = boot(cloud, "asked")
    trace_of(cloud, answer)
    answer = cloud.session.post(
        f"{cloud.url}/v2.1/servers/{answer.json()['server']['id']}/remote-consoles",
        json={"remote_console": {"protocol": "serial", "type": "serial"}},
    )
    assert hops(trace_of(cloud, answer))[1:] == [
        ("api", "mesh", "compute.console_kinds"),
        ("mesh", "agent", "console_kinds"),
    ]


def test_the_command_shows_a_server_s_last_action(cloud, tmp_path):
    password = (cloud.folder / "ctl/secrets/admin.password").read_text().strip()
    entry = clouds.entry(cloud.url, "admin", password, None)
    (tmp_path / "clouds.yaml").write_text(json.dumps({"clouds": {"nova0": entry}}))
    env = {key: value for key, value in os.environ.items() if not key.startswith(("NOVA0_", "OS_", "XDG_"))}
    env |= {"OS_CLIENT_CONFIG_FILE": "clouds.yaml", "NOVA0_STATE_PATH": str(tmp_path / "state"), "HOME": str(tmp_path)}

    def nova0(*words):
        command = [sys.executable, "-m", "nova0.cli.main", "trace", *words]
        return subprocess.run(command, env=env, cwd=tmp_path, capture_output=True, text=True, timeout=60)

    answer = boot(cloud, "shown")
    trace_of(cloud, answer)
    action = f"{cloud.url}/v2.1/servers/{answer.json()['server']['id']}/action"
    trace = trace_of(cloud, cloud.session.post(action, json={"pause": None}))
    done = nova0("shown", "--svg", "path.svg")
    first, head, *rows = done.stdout.splitlines()
    assert first == trace["request_id"] and len(rows) == len(trace["spans"]), done.stderr
    steps = [row[head.index("STEP") : head.index("HOST")].rstrip() for row in rows]
    assert steps[:2] == ["POST /v2.1/servers/<server_id>/action pause", "  pause"]
    assert {"      compute.pause", "        pause", "          pause"} <= set(steps)
    assert "compute.pause at lab1" in (tmp_path / "path.svg").read_text()
    assert json.loads(nova0(trace["request_id"], "--json").stdout)["spans"] == trace["spans"]
    gone = nova0("req-00000000-0000-4000-8000-000000000000")
    assert gone.returncode == 1 and "last 1,000 write requests" in " ".join(gone.stderr.split())


@also_timed
def test_a_host_that_stands_still_or_was_restarted_is_noted_as_missing(cloud, timed):
    answer, [host] = boot(cloud, "lost"), cloud.hosts
    whole = trace_of(cloud, answer)
    host.child.send_signal(signal.SIGSTOP)
    try:
        began = time.monotonic()
        trace = trace_of(cloud, answer)
        if timed:
            assert time.monotonic() - began < 2 + slowness()
    finally:
        host.kill()
    assert hops(trace) == [hop for hop in hops(whole) if hop[0] not in ("mesh", "agent")]
    assert len(trace["missing"]) == 1 and "host lab1: the host is unreachable" in trace["missing"][0]
    host.start()
    wait_until(lambda: "host was restarted" in trace_of(cloud, answer)["missing"][0], "it answers, and knows nothing")
