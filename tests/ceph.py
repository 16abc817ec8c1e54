"""A Ceph cluster for tests, of Debian's programs: one monitor and one OSD on a sparse file, on free ports.
`Gateway` is an S3 server on it. Any user may run them; they end with the tests, however those end."""

from __future__ import annotations

import atexit
import secrets
import shutil
import socket
import subprocess
import tempfile
import time
import uuid
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from tests.ports import free_port
from tests.waiting import wait_until

_CONF = """[global]
fsid = {fsid}
mon host = {address}
public addr = {host}
auth cluster required = {auth}
auth service required = {auth}
auth client required = {auth}
auth allow insecure global id reclaim = false
keyring = {folder}/keyring
run dir = {folder}
admin socket =
crash dir = {folder}
log file = {folder}/$name.log
mon cluster log file = {folder}/cluster.log
mon data = {folder}/mon
mon data avail crit = 0
paxos propose interval = 0.02
paxos min wait = 0.01
osd data = {folder}/osd
osd objectstore = bluestore
bluestore block size = 10737418240
bluestore block create = true
bluestore cache autotune = false
bluestore cache size = 67108864
osd pool default size = 1
osd pool default pg num = 1
osd pool default pgp num = 1
osd pool default pg autoscale mode = off
osd crush chooseleaf type = 0
osd class update on start = false
rgw data = {folder}
rgw thread pool size = 8
{more}
[mon]
admin socket = {folder}/$name.asok
[osd]
admin socket = {folder}/$name.asok
"""
_USERS = {
    "mon.": 'caps mon = "allow *"\n',
    "client.admin": 'caps mon = "allow *"\ncaps osd = "allow *"\n',
    "osd.0": 'caps mon = "allow profile osd"\ncaps osd = "allow *"\n',
}


def is_installed() -> bool:
    return all(shutil.which(program) for program in ("ceph", "ceph-mon", "ceph-osd", "radosgw"))


class Cluster:
    """Started. `conf` is what clients need; with `cephx` it names the keyring of client.admin. It listens on `host`.
    `inside`: the words that run a program in the network namespace that has this address. `more`: lines of `conf`."""

    def __init__(
        self, cephx: bool = False, host: str = "127.0.0.1", inside: Sequence[str] = (), more: str = ""
    ) -> None:
        self.host, self.port, self.inside = host, free_port(), tuple(inside)
        self.folder = Path(tempfile.mkdtemp(prefix="nova0-ceph-"))
        self.conf, self._daemons = self.folder / "ceph.conf", []
        atexit.register(self.remove)
        fsid, osd, monmap = str(uuid.uuid4()), str(uuid.uuid4()), self.folder / "monmap"
        address, keyring = f"[v2:{host}:{self.port}]", self.folder / "keyring"
        auth, more = ("cephx", more) if cephx else ("none", f"ms mon client mode = crc\n{more}")
        self.conf.write_text(
            _CONF.format(fsid=fsid, address=address, folder=self.folder, host=host, auth=auth, more=more)
        )
        keyring.write_text("".join(f"[{name}]\nkey = {_new_key()}\n{caps}" for name, caps in _USERS.items()))
        (self.folder / "osd").mkdir()
        self.run("monmaptool", "--create", "--addv", "a", address, "--fsid", fsid, monmap)
        self.run("ceph-mon", "--mkfs", "-i", "a", "--monmap", monmap, "--keyring", keyring)
        self._start_monitor()
        self.run("ceph", "osd", "new", osd)
        self.run("ceph-osd", "-i", "0", "--mkfs", "--osd-uuid", osd, "--no-mon-config")
        self.osd = self.daemon("ceph-osd", "-i", "0")  # clients wait for it by themselves

    def _start_monitor(self) -> None:
        self.monitor = self.daemon("ceph-mon", "-i", "a", "--public-addrv", f"[v2:{self.host}:{self.port}]")
        if not self.inside:
            _await_port(self.port, self.monitor, self.host)

    def restart_monitor(self) -> None:
        _kill(self.monitor)
        self._start_monitor()

    def pool(self, name: str) -> str:
        """Make one for images; what follows `NAME:rbd:` in `volume_backends`."""
        self.run("ceph", "osd", "pool", "create", name, "1")
        self.run("rbd", "pool", "init", name)
        return f"{name}:{self.conf}"

    def run(self, program: str, *words: Any) -> str:
        """One of Ceph's programs (ceph, rbd, radosgw-admin); what it prints."""
        command = [*self.inside, program, "-c", self.conf, *words]
        done = subprocess.run(command, capture_output=True, text=True, timeout=180)
        assert done.returncode == 0, f"{program}: {done.stderr}"
        return done.stdout

    def daemon(self, program: str, *words: Any) -> subprocess.Popen:
        with open(self.folder / f"{program}.out", "ab") as out:
            words = (*self.inside, "setpriv", "--pdeathsig=KILL", program, "-c", self.conf, "-f", *words)
            self._daemons.append(subprocess.Popen(words, stdout=out, stderr=out, cwd="/"))
        return self._daemons[-1]

    def remove(self) -> None:
        while self._daemons:
            _kill(self._daemons.pop())
        shutil.rmtree(self.folder, ignore_errors=True)


class Gateway:
    """radosgw, started, with one user."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster, self._port = cluster, free_port()
        self.url = f"http://{cluster.host}:{self._port}"
        self.access_key, self.secret_key = secrets.token_hex(10), secrets.token_hex(20)
        self.start()
        keys = (f"--access-key={self.access_key}", f"--secret-key={self.secret_key}")
        cluster.run("radosgw-admin", "user", "create", "--uid=nova0", "--display-name=nova0", *keys)

    def start(self) -> None:
        host, inside = self._cluster.host, self._cluster.inside
        self._process = self._cluster.daemon("radosgw", f"--rgw-frontends=beast endpoint={host}:{self._port}")
        if inside:
            probe = [*inside, "bash", "-c", f": < /dev/tcp/{host}/{self._port}"]
            wait_until(lambda: not subprocess.run(probe, capture_output=True).returncode, timeout_s=180, interval_s=0.5)
        else:
            _await_port(self._port, self._process)

    def kill(self) -> None:
        _kill(self._process)

    def client(self) -> Any:
        import boto3
        from botocore.config import Config

        session = boto3.Session(self.access_key, self.secret_key, region_name="us-east-1")
        config = Config(request_checksum_calculation="when_required", proxies={})
        return session.client("s3", endpoint_url=self.url, config=config)

    def image_options(self, bucket: str) -> dict[str, str]:
        """Make the bucket; nova0's options of the group `image` for it."""
        self.client().create_bucket(Bucket=bucket)
        keys = {"s3_access_key": self.access_key, "s3_secret_key": self.secret_key}
        return {"s3_url": self.url, "s3_bucket": bucket} | keys


def _new_key() -> str:
    return subprocess.run(
        ["ceph-authtool", "--gen-print-key"], capture_output=True, text=True, check=True
    ).stdout.strip()


def _kill(process: subprocess.Popen) -> None:
    process.kill()
    process.wait()


def _await_port(port: int, process: subprocess.Popen, host: str = "127.0.0.1") -> None:
    deadline = time.monotonic() + 180
    while True:
        with socket.socket() as probe:
            if not probe.connect_ex((host, port)):
                return
        assert process.poll() is None and time.monotonic() < deadline, f"it does not get ready: {process.args}"
        time.sleep(0.05)
