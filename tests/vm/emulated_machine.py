"""Boots the machine of `scripts/fresh --vm` on a test switch, and runs commands in it through SSH."""

import contextlib
import os
import shlex
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path

from tests.vm.hosts import run
from tests.vm.test_debian13 import FRESH, INSTALL, VM_ADDRESS, connect_options

_OPTIONS = "BatchMode=yes StrictHostKeyChecking=no UserKnownHostsFile=/dev/null LogLevel=ERROR ServerAliveInterval=20"


@dataclass
class EmulatedMachine:
    namespace: str
    key: Path
    process: subprocess.Popen

    def run(self, script, check=True, given="", timeout_s=1800):
        assert self.process.poll() is None, "the machine has stopped"
        ssh = ["ssh", "-F", "none", "-i", str(self.key), *(f"-o{one}" for one in _OPTIONS.split())]
        command = ["ip", "netns", "exec", self.namespace, *ssh, f"root@{VM_ADDRESS}", script]
        return run(*command, check=check, timeout_s=timeout_s, given=given)


@contextlib.contextmanager
def started(switch, work, prepare, *words):
    """Yield a machine that is still booting. `prepare` is a script for its tree, and `words` go to scripts/fresh."""
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(key := work / "key"))
    connect, address = connect_options(switch)
    login = f"mkdir -p /root/.ssh && echo {shlex.quote(Path(f'{key}.pub').read_text())} > /root/.ssh/authorized_keys"
    before = f"{prepare.strip()} && {INSTALL} openssh-server && {login} && {address}"
    command = [FRESH, "--vm", *connect, "--before", before, *words]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True) as process:
        try:
            yield EmulatedMachine(switch.namespace, key, process)
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGTERM)
