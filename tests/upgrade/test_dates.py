"""A cloud with TLS starts and answers at any date, also if release 0.3.0 issued its certificates."""

import json
import shutil
import socket
import ssl
import subprocess
import time
from pathlib import Path

import pytest

from tests.upgrade.released_cloud import ReleasedCloud
from tests.upgrade.releases import V0_3_0

pytestmark = pytest.mark.once
DAY_S = 86_400


@pytest.fixture(scope="module")
def released(tmp_path_factory):
    """Yield a stopped cloud of 0.3.0 with the working tree installed, and a copy of its files."""
    directory = tmp_path_factory.mktemp("dates")
    source = Path(__file__).parents[1] / "shifted_clock.c"
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", directory / "clock.so", source, "-ldl"], check=True)
    (directory / "home").mkdir()
    cloud = ReleasedCloud(directory / "home", directory / "env", V0_3_0)
    try:
        cloud.nova0("lab1", "up", "--fake", "--daemon", "--public", "127.0.0.1", "--port", str(cloud.port))
        cloud.nova0("lab1", "down")
        shutil.copytree(cloud.home, directory / "saved", ignore=shutil.ignore_patterns("*.sock"))
        cloud.environments["lab1"].install(None)
        yield cloud, directory
    finally:
        cloud.kill()


@pytest.mark.parametrize("day", [None, 826, 3640, 3700], ids=["1970", "day 826", "day 3640", "year eleven"])
def test_a_cloud_of_the_last_release_starts_and_answers(released, day):
    cloud, directory = released
    shutil.rmtree(cloud.home)
    shutil.copytree(directory / "saved", cloud.home)
    shift_s = 600 - int(time.time()) if day is None else day * DAY_S
    clock = {"LD_PRELOAD": str(directory / "clock.so"), "SHIFTED_CLOCK_S": str(shift_s)}
    try:
        cloud.nova0("lab1", "up", "--daemon", **clock)
        server = json.loads(cloud.nova0("lab1", "launch", "tiny", "web", "--json", **clock))
        assert server["status"] == "ACTIVE"
        started = time.strptime((cloud.home / "lab1/log/host.log").read_text().splitlines()[-1][:4], "%Y")
        assert started.tm_year == time.gmtime(time.time() + shift_s).tm_year, "the clock was not shifted"

        # This client has the real date, and the file that the earlier release wrote.
        context = ssl.create_default_context(cafile=directory / "saved/lab1/tls/ca.pem")
        with socket.create_connection(("127.0.0.1", cloud.port)) as plain:
            context.wrap_socket(plain, server_hostname="127.0.0.1").close()

        findings = json.loads(cloud.run("lab1", "doctor", "--fake", "--json", **clock).stdout)
        assert any("older copies of the cloud's CA" in one["found"] for one in findings) == (day in (3640, 3700))
    finally:
        cloud.nova0("lab1", "down", **clock)
