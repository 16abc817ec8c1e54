"""An import whose process is killed continues."""

import os
import signal
import socket

import pytest
import requests

from tests.faults.processes import Cloud
from tests.postgresql import children
from tests.waiting import wait_until


@pytest.mark.parametrize("workers", [pytest.param(0, marks=pytest.mark.long), 2])
def test_an_import_survives_its_api_worker_and_the_controller(tmp_path, workers):
    cloud = Cloud(tmp_path, hosts=0)

    def call(method, path, **more):
        url = f"{cloud.url}/image/v2{path}"
        return requests.request(method, url, headers=cloud.session.headers, timeout=30, **more)

    def interrupted(kill):
        made = call("POST", "/images", json={"disk_format": "raw", "container_format": "bare"})
        image = f"/images/{made.json()['id']}"
        method = {"name": "web-download", "uri": f"http://127.0.0.1:{port}/"}
        assert call("POST", f"{image}/import", json={"method": method}).status_code == 202
        with web.accept()[0] as sending:
            sending.recv(65536)
            sending.sendall(b"HTTP/1.1 200 OK\r\n\r\nabc")
            wait_until(lambda: list(files.glob("*.part")), "bytes come")
            kill()
        if kill is kill_controller:
            with web.accept()[0] as sending:
                sending.recv(65536)
                sending.sendall(b"HTTP/1.1 200 OK\r\n\r\nabc")
        wait_until(lambda: call("GET", image).json()["status"] == "active", "it is active")
        [task] = call("GET", f"{image}/tasks").json()["tasks"]
        assert (task["status"], call("GET", f"{image}/file").content) == ("success", b"abc")
        wait_until(lambda: not list(files.glob("*.*")), "nothing is left of it")

    def kill_workers():
        [fork_server] = children(cloud.controller.child.pid)
        killed = children(fork_server)
        for pid in killed:
            os.kill(pid, signal.SIGKILL)
        wait_until(lambda: not set(killed) & set(children(fork_server)), "they are dead")

    def kill_controller():
        cloud.controller.kill()
        cloud.controller.start()

    with socket.create_server(("127.0.0.1", 0)) as web:
        web.settimeout(30)
        port, files = web.getsockname()[1], cloud.controller.state / "images"
        cloud.controller.options |= {
            "NOVA0_API__API_WORKERS": str(workers),
            "NOVA0_IMAGE__DOWNLOAD_HOSTS": "127.0.0.1",
            "NOVA0_IMAGE__DOWNLOAD_PORTS": str(port),
            "NOVA0_IMAGE__DOWNLOAD_NETWORKS": "127.0.0.0/8",
        }
        try:
            cloud.controller.start()
            cloud.log_in()
            if workers:
                interrupted(kill_workers)
            interrupted(kill_controller)
        finally:
            cloud.stop()
