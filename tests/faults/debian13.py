"""Gives a machine the programs of Debian 13, by mounting another /usr in its mount namespace."""

import shutil
import subprocess
import tempfile
from pathlib import Path

PACKAGES = "ceph-mon,ceph-mgr,ceph-osd,qemu-utils,qemu-block-extra,python3-venv,iproute2,procps,openssh-client"
ROOT = Path(tempfile.gettempdir()) / "nova0-tests/debian13-with-ceph"  # Later runs reuse this tree.
REPO = Path(__file__).parents[2]


class Debian13:
    """Installs the checkout for Debian 13's Python in `directory`. It needs root, mmdebstrap and Debian's archive."""

    def __init__(self, directory):
        if not (ROOT / "done").exists():
            shutil.rmtree(ROOT, ignore_errors=True)
            ROOT.parent.mkdir(exist_ok=True)
            options = ("--quiet", "--variant=apt", f"--include={PACKAGES}")
            subprocess.run(["mmdebstrap", *options, "trixie", ROOT], check=True)
            (ROOT / "done").touch()
        self._inside = ("unshare", "--mount", "sh", "-c", 'mount --bind -o ro "$0/usr" /usr && exec "$@"', str(ROOT))
        self._python = str(directory / "bin/python")
        subprocess.run([*self._inside, "/usr/bin/python3", "-m", "venv", directory], check=True)
        subprocess.run([*self._inside, self._python, "-m", "pip", "install", "--quiet", "--editable", REPO], check=True)

    def install_on(self, machine):
        """Make the machine's next commands use Debian 13. Its running processes keep their programs."""
        machine.inside, machine.python = (*machine.inside, *self._inside), self._python
