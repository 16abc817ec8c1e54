"""Runs the Python examples of the pages about testing a client, as a user's own test file."""

import os
import re
import subprocess
import sys

import pytest

from tests.stock_client import clients_bin
from tests.tiers import REPO

pytestmark = pytest.mark.once


def run_examples(page, directory):
    """Run the blocks of a page as one test file, and return pytest's output. A block may also run on import."""
    [sdk] = clients_bin().parent.glob("lib/*/site-packages")
    (directory / "conftest.py").write_text(f"import sys\nsys.path.append({str(sdk)!r})\n")
    blocks = re.findall(r"```python\n(.*?)```", (REPO / page).read_text(), re.DOTALL)
    (directory / "test_cloud.py").write_text("\n".join(blocks))
    environment = os.environ | {"PATH": f"{clients_bin()}:{os.environ['PATH']}"}
    done = subprocess.run(
        [sys.executable, "-m", "pytest"], cwd=directory, env=environment, capture_output=True, text=True, timeout=300
    )
    assert done.returncode == 0, done.stdout
    return done.stdout


def test_the_examples_of_the_testing_guide_pass(tmp_path):
    assert "2 passed" in run_examples("docs/how-to/testing.md", tmp_path)


def test_the_examples_of_the_testing_tutorial_pass(tmp_path):
    assert "4 passed" in run_examples("docs/tutorial/first-test.md", tmp_path)
