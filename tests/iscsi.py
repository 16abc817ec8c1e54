"""Runs a real iSCSI target, tgt, with one file as its LUN."""

import os
import subprocess
import sys
from pathlib import Path

from tests.ports import free_port
from tests.waiting import wait_until

PROGRAMS = Path(sys.prefix) / "tgt/usr/sbin"
TARGET = "iqn.2000-01.org.example:Media"
LUN = f"{TARGET}/1"
SECRET = "s3cret,#=%chap"


class Nas:
    """`settings` is the file for an entry of volume_backends. `inside` is a command that enters a namespace."""

    def __init__(self, directory, host="127.0.0.1", inside=()):
        self.disk, self.settings, self.portal = directory / "lun", directory / "nas.conf", f"{host}:{free_port()}"
        self._inside, self._environment = inside, {**os.environ, "TGT_IPC_SOCKET": "tgt"}
        self.disk.write_bytes(b"\x05" * 512)
        os.truncate(self.disk, 1500 << 20)
        self.settings.touch(0o600)
        self.settings.write_text(f"portal = {self.portal}\nuser = nova0\nsecret = {SECRET}\n")
        self.start()

    def start(self):
        command = [*self._inside, PROGRAMS / "tgtd", "--foreground", "--iscsi", f"portal={self.portal}"]
        self._process = subprocess.Popen(
            command, cwd=self.disk.parent, env=self._environment, stderr=subprocess.DEVNULL
        )
        wait_until(lambda: self._admin("target", "new", "--targetname", TARGET, check=False).returncode == 0)
        self._admin("logicalunit", "new", "--lun=1", f"--backing-store={self.disk}")
        self._admin("account", "new", "--user=nova0", f"--password={SECRET}")
        self._admin("account", "bind", "--user=nova0")
        self._admin("target", "bind", "--initiator-address=ALL")

    def close(self):
        with self._process:
            self._process.kill()

    def sessions(self):
        return self._admin("conn", "show").stdout.count("Session:")

    def _admin(self, mode, operation, *words, check=True):
        target = [] if (mode, operation) == ("account", "new") else ["--tid=1"]
        command = [PROGRAMS / "tgtadm", "--lld=iscsi", f"--mode={mode}", f"--op={operation}", *target, *words]
        return subprocess.run(
            command, cwd=self.disk.parent, env=self._environment, capture_output=True, text=True, check=check
        )
