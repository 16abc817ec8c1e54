"""nova0 works on Debian systems that each resemble Ubuntu in one respect. None of them is Ubuntu."""

import subprocess

import pytest

from tests.vm.test_debian13 import FRESH

pytestmark = [pytest.mark.root, pytest.mark.long]


@pytest.mark.parametrize("names", ["new-programs", "ubuntu-identity", "new-programs ubuntu-identity"])
def test_the_readme_ends_in_a_guest_and_heat_and_the_first_container_need_no_further_step(names):
    words = [word for name in names.split() for word in ("--stand-in", name)]
    assert subprocess.run([FRESH, *words, "tests/vm/stand_in_journey.sh"], check=False).returncode == 0


def test_heat_and_user_mode_linux_start_under_the_apparmor_profile_of_bwrap():
    script = "tests/vm/stand_in_policy.sh"
    words = ["--vm", "--stand-in", "ubuntu-policy", "--before", f"{script} prepare", script]
    assert subprocess.run([FRESH, *words], check=False).returncode == 0
