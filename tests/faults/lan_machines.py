"""Machines in network namespaces on one switch, whose links and power can be cut.

The test process moves to the namespace of the switch, so that nothing else can be reached.
"""

import ctypes
import os
import signal
import subprocess
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from tests.machine import FakeMachine
from tests.mesh import namespaces
from tests.mesh.namespaces import ip

VIP = "192.0.2.10"


class LanMachine(FakeMachine):
    def __init__(self, folder, number, switch):
        super().__init__(folder / f"lab{number}")
        self.address, self.namespace = f"192.0.2.{number}", f"{switch}-{number}"
        self.inside = ("nsenter", f"--net=/run/netns/{self.namespace}")
        self.environment |= {"NOVA0_MY_IP": self.address, "NOVA0_MESH__LISTEN": self.address}
        self._daemons = []
        namespaces.make_host(self.namespace, self.name, "br0", f"{self.address}/24")
        self._witness = subprocess.Popen([*self.inside, "sleep", "infinity"])

    def has_vip(self):
        return f"|-- {VIP}\n" in Path(f"/proc/{self._witness.pid}/net/fib_trie").read_text()

    def set_link(self, *, is_connected):
        """Drop or pass the machine's frames. It does not notice, because its interface stays up."""
        ip("link", "set", self.name, *(["master", "br0"] if is_connected else ["nomaster"]))

    def signal_all(self, number):
        for _ in range(2):  # A process can fork while the first list is read.
            listed = subprocess.run(["ip", "netns", "pids", self.namespace], capture_output=True, text=True).stdout
            for pid in {int(one) for one in listed.split()} - {self._witness.pid}:
                with suppress(ProcessLookupError):
                    os.kill(pid, number)

    def power_off(self):
        self.set_link(is_connected=False)
        self.signal_all(signal.SIGSTOP)
        self.signal_all(signal.SIGKILL)
        while self._daemons:
            self._daemons.pop().wait()

    def remove(self):
        self.power_off()
        self._witness.kill()
        self._witness.wait()
        namespaces.remove([self.namespace], [])


@contextmanager
def entered(namespace):
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net") as before, open(f"/run/netns/{namespace}") as target:
        assert libc.setns(target.fileno(), 0) == 0
        try:
            yield
        finally:
            assert libc.setns(before.fileno(), 0) == 0


@contextmanager
def switch():
    """Enter the namespace of a new switch, and yield its name."""
    name = f"n0ha{os.getpid()}"
    with ExitStack() as stack:
        ip("netns", "add", name)
        stack.callback(namespaces.remove, [name], [])
        stack.enter_context(entered(name))
        ip("link", "add", "br0", "address", "02:00:00:00:00:01", "type", "bridge")
        ip("addr", "add", "192.0.2.254/24", "dev", "br0")
        for link in ("br0", "lo"):
            ip("link", "set", link, "up")
        yield name
