"""`nova0 launch --wait` with the real cloud-init of a Debian image."""

import pytest

from nova0.host.image import debian
from tests.vm.test_consoles import lab as lab

pytestmark = [pytest.mark.root, pytest.mark.long, pytest.mark.timeout(2400)]


def test_it_waits_for_cloud_init_and_reports_a_failed_script(lab, tmp_path):
    def launch(name, user_data):
        (tmp_path / name).write_text(user_data)
        words = ("launch", "debian", name, "--user-data", str(tmp_path / name), "--wait", "--timeout", "900")
        return lab._run("lab1", words, 930, "")

    (tmp_path / "build").mkdir()
    disk = debian.build(tmp_path / "build", print)  # The lab's namespace cannot reach a package mirror.
    lab.nova0("lab1", "image", "add", str(disk), "--name", "debian", "--user", debian.USER, timeout_s=300)
    good = launch("good", "#!/bin/sh\nsleep 20\ntouch /run/finished\n")
    assert good.returncode == 0, good.stderr
    lab.nova0("lab1", "exec", "good", "--", "test", "-e", "/run/finished")
    lab.nova0("lab1", "rm", "good")
    bad = launch("bad", "#cloud-config\nruncmd: ['false']\n")
    assert bad.returncode == 1 and "the user data script failed" in bad.stderr, bad.stderr
