"""A host whose containers run the host's own Python and other programs, from a read-only share of /usr."""

import json
import shutil
import subprocess

from tests.vm.mixed_lab import MixedLab
from tests.vm.share_user import PROGRAM, PYTHON

TOOLS = ("--share", "usr:/host:ro", "--share", "tools:/tools:ro")


class ShareLab(MixedLab):
    def __init__(self, switch, cache, image, shared, drivers="lxc"):
        super().__init__(switch, cache, image, hosts=1, drivers=drivers)
        self.shared = shared
        self.options["NOVA0_SHAREABLE_DIRECTORIES"] = f"{shared},/usr"

    def start(self, *options):
        super().start(*options)
        shutil.copy(PROGRAM, self.share("tools"))
        self.do("share", "create", "usr", "/usr", "--read-only")

    def share(self, name):
        """Share a directory, and create it if it is missing."""
        (directory := self.shared / name).mkdir(exist_ok=True)
        self.do("share", "create", directory.name, directory)
        return directory

    def use(self, server, *words):
        """Call a function of share_user.py in a container, or on the host if `server` is None."""
        if server is None:
            return json.loads(subprocess.check_output(["/usr/bin/python3", PROGRAM, *words]))
        return json.loads(self.do("exec", "--user", "root", server, "--", "sh", "-c", f"{PYTHON} {' '.join(words)}"))

    def warnings(self, *words):
        """Return the error output of a command that succeeds."""
        done = self._run("lab1", tuple(map(str, words)), 330, "")
        assert done.returncode == 0, done.stderr
        return " ".join(done.stderr.split())
