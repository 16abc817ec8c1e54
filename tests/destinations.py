"""Provides real destinations for backups, and a proxy that counts and interrupts the traffic to an S3 server."""

import os
import shutil
import socket
import subprocess
import sys
import threading
from contextlib import contextmanager, suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests import ceph
from tests.ports import free_port
from tests.waiting import wait_until

ACCESS_KEY, SECRET_KEY = "GK" + "a" * 24, "b" * 64
_GARAGE = """
metadata_dir = "{folder}/meta"
data_dir = "{folder}/data"
replication_factor = 1
rpc_bind_addr = "127.0.0.1:{rpc}"
rpc_public_addr = "127.0.0.1:{rpc}"
rpc_secret = "{secret}"
[s3_api]
s3_region = "us-east-1"
api_bind_addr = "127.0.0.1:{port}"
"""


def program(name):
    """Return a program of the PATH, or of the conda-forge environment in the tests' own. Skip the test without it."""
    found = shutil.which(name, path=f"{sys.prefix}/s3-servers/bin:{os.environ['PATH']}:/usr/sbin")
    return found or pytest.skip(f"{name} is not installed")


def guestfs_variables(optional=False):
    """Return the variables with which libguestfs uses the kernel that scripts/test has unpacked."""
    if not (kernels := sorted(Path(sys.prefix, "guestfs-kernel").glob("boot/vmlinuz-*"))):
        return {} if optional else pytest.skip("libguestfs is not installed: run scripts/test full once")
    version = kernels[0].name.removeprefix("vmlinuz-")
    modules = f"{kernels[0].parents[1]}/lib/modules/{version}"
    kernel = {"SUPERMIN_KERNEL": str(kernels[0]), "SUPERMIN_MODULES": modules, "SUPERMIN_KERNEL_VERSION": version}
    return kernel | {"LIBGUESTFS_BACKEND_SETTINGS": "force_tcg"}  # The other tests emulate their guests, too.


@contextmanager
def mounted(kind, folder):
    """Mount exFAT, an rclone remote, which has no shared mappings, or a directory that refuses chmod."""
    (place := folder / kind).mkdir()
    (store := folder / f"{kind}-store").mkdir()
    device = None
    if kind == "exfat":
        mount = program("mount.exfat-fuse")
        subprocess.run(["truncate", "-s", "1G", store / "disk"], check=True)
        subprocess.run([program("mkfs.exfat"), store / "disk"], check=True, capture_output=True)
        device = subprocess.check_output(["losetup", "--find", "--show", store / "disk"], text=True).strip()
        command = [mount, device, place]
    elif kind == "rclone":
        command = [program("rclone"), "mount", "--daemon", "--config=/dev/null", store, place]
    else:
        command = [program("bindfs"), "--chmod-deny", store, place]
    try:
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        wait_until(lambda: os.path.ismount(place))
        yield place
    finally:
        subprocess.run(["umount", "--lazy", place], check=False)
        if device:
            subprocess.run(["losetup", "--detach", device], check=False)


@contextmanager
def s3_server(kind, folder):
    """Run Ceph's gateway, MinIO or Garage. The result has `url`, `access_key` and `secret_key`."""
    if kind == "ceph":
        cluster = ceph.Cluster()
        try:
            yield ceph.Gateway(cluster)
        finally:
            cluster.remove()
        return
    port, keys = free_port(), {"MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY}
    settings = {"MINIO_BROWSER": "off", "MINIO_UPDATE": "off", "MINIO_DOMAIN": "localhost", "HOME": str(folder)}
    if kind == "garage":
        (folder / "garage.toml").write_text(
            _GARAGE.format(folder=folder, port=port, rpc=free_port(), secret=SECRET_KEY)
        )
        command = [program("garage"), "-c", folder / "garage.toml", "server"]
    else:
        command = [program("minio"), "server", "--quiet", "--address", f"127.0.0.1:{port}", folder / "minio"]
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    with subprocess.Popen(command, env=os.environ | keys | settings, **quiet) as process:
        try:
            server = SimpleNamespace(url=f"http://127.0.0.1:{port}", access_key=ACCESS_KEY, secret_key=SECRET_KEY)
            if kind == "garage":
                server.garage = lambda *words: subprocess.run([*command[:3], *words], capture_output=True, text=True)
                _set_up_garage(server.garage)
            wait_until(lambda: _answers(server), timeout_s=120, interval_s=0.3)
            yield server
        finally:
            process.kill()


def _set_up_garage(garage):
    wait_until(lambda: not garage("status").returncode, interval_s=0.3)
    for words in (
        ("layout", "assign", "-z", "lab", "-c", "1G", garage("node", "id", "-q").stdout[:16]),
        ("layout", "apply", "--version", "1"),
        ("key", "import", "--yes", ACCESS_KEY, SECRET_KEY),
        ("key", "allow", "--create-bucket", ACCESS_KEY),
    ):
        garage(*words).check_returncode()


def s3_client(server):
    return ceph.Gateway.client(server)


def _answers(server):
    with suppress(Exception):
        return s3_client(server).list_buckets()


class Proxy:
    """Forwards connections to a server on loopback. `downloaded` counts the bytes of its answers."""

    def __init__(self, url):
        self._port, self._listener = int(url.rpartition(":")[2]), socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self._listener.getsockname()[1]}"
        self.downloaded = self.refused = 0
        self.is_down = False
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self):
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self):
        with suppress(OSError):
            while True:
                client, server = self._listener.accept()[0], socket.create_connection(("127.0.0.1", self._port))
                for ends in ((client, server, False), (server, client, True)):
                    threading.Thread(target=self._copy, args=ends, daemon=True).start()

    def _copy(self, source, target, is_download):
        with suppress(OSError), source:
            while (data := source.recv(1 << 16)) and not self.is_down:
                self.downloaded += len(data) * is_download
                target.sendall(data)
            self.refused += self.is_down and not is_download
            target.shutdown(socket.SHUT_RDWR)
