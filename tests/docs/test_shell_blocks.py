"""The shell blocks of the manual work when they are pasted into a shell of a simulated cloud.

A comment on the line before a block changes how it runs: `not run: REASON` skips it, and `on: lab2` selects the second
machine. Blocks marked `drill` need their own set-up, and other tests run them.
"""

import os
import re
import subprocess
import sys
from itertools import groupby

import pytest

from tests.stock_client import clients_bin, forked_openstack
from tests.tiers import REPO, sample
from tests.unit.cli.test_up import box  # noqa: F401 - a fixture

BLOCK = re.compile(r"^(?:<!-- ([^\n]*) -->\n)?```(\w*)\n(.*?)^```$", re.M | re.S)
# tests/unit/cli/test_mesh_page.py runs the agent tutorial, and also checks its output.
# test_home_lab_tutorial.py does the same for the home lab tutorial.
INTRODUCTION = ["README.md", "docs/tutorial/first-cloud.md", "docs/tutorial/second-host.md"]
TUTORIALS = [*INTRODUCTION, "docs/tutorial/first-class.md"]
GUIDES = sorted(str(path.relative_to(REPO)) for path in REPO.glob("docs/how-to/*.md"))


def runnable_blocks(page):
    """Return the machine and the text of each shell block that is not skipped."""
    return [
        (comment.removeprefix("on: ") or "lab1", text)
        for comment, language, text in BLOCK.findall((REPO / page).read_text())
        if language == "sh" and not comment.startswith("not run: ")
    ]


@pytest.fixture
def machines(box, page, tmp_path):  # noqa: F811
    openstack = clients_bin() / "openstack" if page == "README.md" else forked_openstack()
    programs = tmp_path / "bin"
    programs.mkdir()
    commands = {"nova0": f"{sys.executable} -m nova0.cli.main", "openstack": openstack, "sudo": "env"}
    for name, command in commands.items():
        (programs / name).write_text(f'#!/bin/sh\nexec {command} "$@"\n')
        (programs / name).chmod(0o755)
    made = {name: box(name) for name in ("lab1", "lab2")}
    for machine in made.values():
        machine.environment |= {"PATH": f"{programs}:{os.environ['PATH']}", "NOVA0_COMPUTE_DRIVER": "fake"}
    made["lab1"].up()
    return made


@pytest.mark.covers("S402")
@pytest.mark.parametrize("page", sample([*TUTORIALS, *filter(runnable_blocks, GUIDES)], gate=INTRODUCTION))
def test_the_commands_of_a_page_succeed(machines, page, tmp_path):
    if page in GUIDES:  # The guides assume a server named web and a second host.
        machines["lab1"].run("launch", "tiny", "web")
        machines["lab2"].run("join", "-", "--daemon", "--host", "lab2", typed=machines["lab1"].run("token").stdout)
    blocks = runnable_blocks(page)
    assert blocks
    for name, group in groupby(blocks, key=lambda block: block[0]):
        script = "".join(text for _, text in group).replace("/srv/", f"{tmp_path}/")
        if page.endswith("kubernetes.md"):  # This cloud is on loopback and cannot download an image.
            script = script.replace("--kubernetes", "--kubernetes --local").replace("launch debian", "launch tiny")
        done = subprocess.run(
            ["bash", "-euxo", "pipefail", "-c", script],
            env=machines[name].environment,
            cwd=tmp_path,
            input="",
            capture_output=True,
            text=True,
            timeout=300,
        )
        assert done.returncode == 0, f"{done.stdout}\n{done.stderr}"


def test_no_block_escapes_the_tests_by_omitting_its_language():
    for page in [*TUTORIALS, *GUIDES]:
        for comment, language, text in BLOCK.findall((REPO / page).read_text()):
            assert language or comment.startswith("drill: "), f"{page}: {text}"
