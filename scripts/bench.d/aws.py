"""Compare the EC2 API with moto's server, and S3 downloads with nginx, in alternating rounds on loopback.

Both EC2 servers receive the same signed requests from a plain HTTP client, because boto3 itself would take most of the
time. The results are written to build/bench. The benchmark needs curl, and apt's package lists.

In each round of the sustained launches, a new server of each kind gets requests for 30 s, all for one subnet. The time
runs until every instance is running. nova0 has 16 clients. moto has one, because it waits for no disk and sometimes
fails concurrent launches with HTTP 500. The simulated hypervisor keeps its guests in memory, as moto does. The database
and the host's records are written to disk as always.
"""

from __future__ import annotations

import argparse
import http.client
import os
import re
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from reports import measured, save_report

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from tests.aws import clouds, programs
from tests.ports import free_port
from tests.waiting import wait_until

ROUNDS, INSTANCES, LISTS, OBJECT_MIB, CLIENTS = 5, 100, 10, 512, 16
SUSTAINED_ROUNDS, SUSTAINED_S = 2, 30
SUSTAINED = f"Instances per second until all are running, over {SUSTAINED_S} s, beside moto"
LARGE_HOST = {f"NOVA0_FAKE__{name}": str(10**7) for name in ("VCPUS", "MEMORY_MB", "DISK_GB")}
NGINX = """daemon off; master_process off; pid nginx.pid; events {}
http { access_log off; sendfile on; %s server { listen 127.0.0.1:%d; root .; } }"""


def call(port: int, keys: Credentials, action: str, **parameters: Any) -> str:
    fields = {"Action": action, "Version": "2016-11-15"} | parameters
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    request = AWSRequest("POST", f"http://127.0.0.1:{port}/", headers=form, data=fields)
    SigV4Auth(keys, "ec2", "us-east-1").add_auth(request)
    connection = http.client.HTTPConnection("127.0.0.1", port)
    connection.request("POST", "/", request.body, dict(request.headers))
    response = connection.getresponse()
    text = response.read().decode()
    connection.close()
    if response.status != 200:
        raise SystemExit(f"bench: {action} failed: {text}")
    return text


def rate(function: Callable[[], object], count: int) -> float:
    start = time.perf_counter()
    for _ in range(count):
        function()
    return count / (time.perf_counter() - start)


def concurrent_rate(function: Callable[[], object], count: int) -> float:
    with ThreadPoolExecutor(CLIENTS) as clients:
        start = time.perf_counter()
        for future in [clients.submit(function) for _ in range(count)]:
            future.result()
        return count / (time.perf_counter() - start)


def start(stack: ExitStack, port: int, *command: str | Path) -> None:
    process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
    stack.callback(process.terminate)

    def is_listening() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    wait_until(is_listening, f"{command[0]} listens")


def resident_mib(cloud: clouds.AwsCloud) -> float:
    pid = int((cloud.machine.state / "run/controller.lock").read_text())
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGESIZE") / 2**20


def unlimited_account(cloud: clouds.AwsCloud) -> clouds.Account:
    account = cloud.account()
    cloud.machine.run("manage", "quota", account.project_id, "instances=-1", "cores=-1", "ram=-1")
    return account


def launch_rates(
    ports: tuple[int, int], keys: Credentials, measure: Callable[[Callable[[], object], int], float]
) -> tuple[float, float]:
    """Return the request rates of nova0 and moto."""
    images = [re.findall(r"<imageId>(ami-\w+)", call(port, keys, "DescribeImages"))[0] for port in ports]
    count = INSTANCES // ROUNDS
    runs: list[list[float]] = [[], []]
    for _ in range(ROUNDS):
        for port, image, rates in zip(ports, images, runs, strict=True):
            wanted = {"ImageId": image, "InstanceType": "t2.nano", "MinCount": 1, "MaxCount": 1}
            rates.append(measure(partial(call, port, keys, "RunInstances", **wanted), count))
            wait_until(lambda: ">pending<" not in call(ports[0], keys, "DescribeInstances"), "all have started")
    if (running := call(ports[0], keys, "DescribeInstances").count(">running<")) != INSTANCES:
        raise SystemExit(f"bench: only {running} instances are running")
    return statistics.median(runs[0]), statistics.median(runs[1])


def ec2_rates(cloud: clouds.AwsCloud, account: clouds.Account, moto_port: int) -> list[tuple[str, float, float]]:
    keys, ports = Credentials(account.access_key, account.secret_key), (cloud.port, moto_port)
    ours, moto = launch_rates(ports, keys, rate)
    lists = [[rate(partial(call, port, keys, "DescribeInstances"), LISTS) for port in ports] for _ in range(ROUNDS)]
    other = unlimited_account(cloud)
    concurrent = launch_rates(ports, Credentials(other.access_key, other.secret_key), concurrent_rate)
    return [
        (f"DescribeInstances of {INSTANCES} per second, beside moto", *medians(lists)),
        ("RunInstances per second with one in flight, beside moto", ours, moto),
        (f"RunInstances per second with {CLIENTS} in flight, beside moto", *concurrent),
    ]


def sustained_rate(port: int, keys: Credentials, clients: int, is_building: Callable[[], object]) -> float:
    """Return the instances per second from the first request until the last instance runs."""
    ec2 = partial(call, port, keys)
    image = re.findall(r"<imageId>(ami-\w+)", ec2("DescribeImages"))[0]
    vpc = re.findall(r"<vpcId>([\w-]+)", ec2("CreateVpc", CidrBlock="10.64.0.0/16"))[0]
    subnet = re.findall(r"<subnetId>([\w-]+)", ec2("CreateSubnet", VpcId=vpc, CidrBlock="10.64.0.0/18"))[0]

    def client(_: int) -> int:
        count = 0
        while time.perf_counter() < began + SUSTAINED_S:
            ec2("RunInstances", ImageId=image, InstanceType="t2.nano", SubnetId=subnet, MinCount=1, MaxCount=1)
            count += 1
        return count

    began = time.perf_counter()
    with ThreadPoolExecutor(clients) as pool:
        count = sum(pool.map(client, range(clients)))
    while is_building():
        time.sleep(0.1)
    return count / (time.perf_counter() - began)


def sustained_round(moto: Path) -> list[float]:
    """Return the sustained rates of nova0 and moto. An instance of moto is running when its request returns."""
    options = LARGE_HOST | {"NOVA0_FAKE__PERSIST": "false"}
    with tempfile.TemporaryDirectory() as folder, clouds.running(Path(folder), **options) as cloud:
        account = unlimited_account(cloud)
        cloud.admin.ask("PUT", "network", f"/quotas/{account.project_id}", json={"quota": {"port": -1}})
        keys = Credentials(account.access_key, account.secret_key)
        servers = partial(account.openstack.get, "compute", "/servers/detail", limit=1)
        ours = sustained_rate(cloud.port, keys, CLIENTS, lambda: servers(status="BUILD")["servers"])
        if failed := servers(status="ERROR")["servers"]:
            raise SystemExit(f"bench: a boot failed: {failed[0]['fault']['message']}")
        cloud.machine.run("down")  # Deleting the servers one by one would take longer than the measurement.
        shutil.rmtree(cloud.machine.state)
    with ExitStack() as stack:
        start(stack, port := free_port(), moto, "-H", "127.0.0.1", "-p", str(port))
        return [ours, sustained_rate(port, keys, 1, lambda: False)]


def medians(pairs: list[list[float]]) -> tuple[float, float]:
    return statistics.median(one[0] for one in pairs), statistics.median(one[1] for one in pairs)


def download_rates(account: clouds.Account, path: Path, nginx_port: int) -> tuple[float, float]:
    where = {"Bucket": account.bucket(), "Key": path.name}
    with path.open("rb") as file:
        account.s3.put_object(**where, Body=file)
    urls = account.s3.generate_presigned_url("get_object", where), f"http://127.0.0.1:{nginx_port}/{path.name}"
    fetches = [
        partial(subprocess.check_call, ["curl", "-qsf", "--noproxy", "*", "-o", os.devnull, url]) for url in urls
    ]
    return medians([[OBJECT_MIB * rate(fetch, 1) for fetch in fetches] for _ in range(ROUNDS)])


def short_rounds(moto: Path) -> tuple[list[tuple[str, float, float]], float]:
    """Return the rows of single actions and downloads, and the MiB that they add to the controller's memory."""
    nginx = programs.from_debian("nginx", "nginx") / "usr/sbin/nginx"
    with ExitStack() as stack:
        folder, moto_port, nginx_port = (
            Path(stack.enter_context(tempfile.TemporaryDirectory())),
            free_port(),
            free_port(),
        )
        paths = " ".join(f"{name}_temp_path tmp;" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        (folder / "nginx.conf").write_text(NGINX % (paths, nginx_port))
        (folder / "large").write_bytes(os.urandom(2**20) * OBJECT_MIB)
        cloud = stack.enter_context(clouds.running(folder))
        start(stack, moto_port, moto, "-H", "127.0.0.1", "-p", str(moto_port))
        start(stack, nginx_port, nginx, "-p", folder, "-c", "nginx.conf", "-e", "stderr")
        account = unlimited_account(cloud)
        before = resident_mib(cloud)
        account.ec2.describe_instances()
        rows = [
            (f"GET of {OBJECT_MIB} MiB in MiB/s, beside nginx", *download_rates(account, folder / "large", nginx_port))
        ]
        growth = resident_mib(cloud) - before
        os.sync()  # Otherwise the kernel writes the large file to the disk during the commits of the next rounds.
        rows += ec2_rates(cloud, account, moto_port)
    return rows, growth


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench aws", description=__doc__)
    parser.add_argument("--only", choices=["sustained"], help="run only this part, and save no report")
    only = parser.parse_args().only
    moto = programs.from_pypi("moto", "moto[server]==5.2.5") / "moto_server"
    rows, growth = ([], 0.0) if only else short_rounds(moto)
    rows.append((SUSTAINED, *medians([sustained_round(moto) for _ in range(SUSTAINED_ROUNDS)])))
    lines = [f"{measured('moto 5.2.5')}, as medians of alternating rounds.", ""]
    lines += ["| Measurement | nova0 | Other | Ratio | Goal |", "|---|---|---|---|---|"]
    for name, ours, other in rows:
        goal = "≥ 1.2" if name == SUSTAINED else "≥ 3" if "moto" in name else ""
        lines.append(f"| {name} | {ours:.1f} | {other:.1f} | {ours / other:.2f} | {goal} |")
    if not only:
        lines += ["", f"The first EC2 request and the transfers added {growth:.1f} MiB to the controller's memory."]
        save_report("aws", "\n".join(lines))
    print("\n".join(lines))


if __name__ == "__main__":
    main()
