"""Builds and runs vcsim, the vCenter simulator of VMware's govmomi project, from Debian's packages."""

import fcntl
import os
import ssl
import subprocess
from contextlib import contextmanager
from pathlib import Path

from nova0.config import CONF
from nova0.host.virt.vmware import options  # noqa: F401  (it declares the options)
from tests.aws.programs import from_debian
from tests.ports import free_port

USER, PASSWORD = "nova0@vsphere.local", "correct-horse-battery"

SOURCE = Path(__file__).with_name("vcsim.go")
PACKAGES = ("golang-1.19-go", "golang-1.19-src", "golang-github-vmware-govmomi-dev", "golang-github-google-uuid-dev")


def program():
    """Return the path of the simulator. The first call downloads Go and compiles it."""
    with open(SOURCE) as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # Test files run in parallel processes.
        root = from_debian("vcsim", *PACKAGES)
        built = root / "vcsim"
        if not built.exists() or built.stat().st_mtime < SOURCE.stat().st_mtime:
            go = root / "usr/lib/go-1.19"
            paths = {"GOROOT": go, "GOPATH": root / "usr/share/gocode", "GOCACHE": root / "cache"}
            environment = os.environ | paths | {"GO111MODULE": "off", "CGO_ENABLED": "0"}
            subprocess.run([go / "bin/go", "build", "-o", built, SOURCE], env=environment, check=True)
        return built


@contextmanager
def configured(**values):
    """Override [vmware] options until the block ends."""
    before = {name: CONF.vmware[name] for name in values}
    try:
        for name, value in values.items():
            CONF.set_override(name, value, group="vmware")
        yield
    finally:
        for name, value in before.items():
            CONF.set_override(name, value, group="vmware")


@contextmanager
def running(directory):
    """Run a simulator on loopback, and point the [vmware] options at its first cluster."""
    pem, port = directory / "vcenter.pem", free_port()
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=vcsim -addext"
    command = [*request.split(), "subjectAltName=IP:127.0.0.1", "-keyout", "-"]
    pem.write_bytes(subprocess.run(command, capture_output=True, check=True).stdout)
    command = [program(), f"127.0.0.1:{port}", USER, PASSWORD, pem]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with (
        subprocess.Popen(command, env={"TMPDIR": str(directory)}, **pipes) as process,
        configured(
            host_ip="127.0.0.1",
            host_port=port,
            host_username=USER,
            host_password=PASSWORD,
            ca_file=str(pem),
            cluster_name="DC0_C0",
            port_groups=["lab:VM Network", "lab/120:DC0_DVPG0", "lab/121:Missing"],
        ),
    ):
        assert process.stdout.readline() == b"ready\n"
        yield Vcenter(port, pem)


class Vcenter:
    """The view of a vSphere administrator, which uses none of the driver's code."""

    def __init__(self, port, pem):
        from pyVim.connect import SmartConnect

        tls = ssl.create_default_context(cafile=pem)
        self.content = SmartConnect(host="127.0.0.1", port=port, user=USER, pwd=PASSWORD, sslContext=tls).content
        self.datacenter = self.content.rootFolder.childEntity[0]
        self.datastore = Path(self.datacenter.datastore[0].info.url)

    def machines(self, uuid):
        return [one for one in self.datacenter.vmFolder.childEntity if one.summary.config.uuid == uuid]

    def machine(self, uuid):
        [machine] = self.machines(uuid)
        return machine

    def devices(self, uuid, kind):
        from pyVmomi import vim

        return [one for one in self.machine(uuid).config.hardware.device if isinstance(one, getattr(vim, kind))]

    def file(self, device):
        """Return the local path of the datastore file that backs a device."""
        return self.datastore / device.backing.fileName.partition("] ")[2]

    def disk(self, uuid):
        """Return the local path of the file with the contents of the machine's only disk."""
        [disk] = self.devices(uuid, "VirtualDisk")
        return self.file(disk).with_name(f"{self.file(disk).stem}-flat.vmdk")

    def files(self, uuid, pattern="*"):
        return sorted(path.name for path in self.datastore.glob(f"{uuid}*/{pattern}"))

    def has_nothing_of(self, uuid):
        return not list(self.datastore.glob(f"{uuid}*")) and not self.machines(uuid)

    def end_other_sessions(self):
        manager = self.content.sessionManager
        own = manager.currentSession.key
        manager.TerminateSession([one.key for one in manager.sessionList if one.key != own])


def vmdk(path, content=b"boot sector", size=2 << 20, subformat="monolithicSparse"):
    """Write a VMDK image whose disk starts with `content`, and return its path."""
    raw = path.with_suffix(".raw")
    raw.write_bytes(content)
    os.truncate(raw, size)
    subprocess.run(["qemu-img", "convert", "-O", "vmdk", "-o", f"subformat={subformat}", raw, path], check=True)
    return path
