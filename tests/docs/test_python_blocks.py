"""Run the Python examples of the guide to testing a client, as a user's own test file."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

REPO = Path(__file__).parents[2]
pytestmark = pytest.mark.once


def test_the_examples_of_the_testing_guide_pass(tmp_path):
    clients = Path(os.environ.get("NOVA0_TEST_CLIENTS", REPO / ".venv-clients/bin"))
    [sdk] = clients.parent.glob("lib/*/site-packages")
    (tmp_path / "conftest.py").write_text(f"import sys\nsys.path.append({str(sdk)!r})\n")
    blocks = re.findall(r"```python\n(.*?)```", (REPO / "docs/how-to/testing.md").read_text(), re.DOTALL)
    for number, block in enumerate(blocks):  # A block without a test function runs when pytest imports it.
        (tmp_path / f"test_{number}.py").write_text(block)
    environment = os.environ | {"PATH": f"{clients}:{os.environ['PATH']}"}
    done = subprocess.run(
        [sys.executable, "-m", "pytest"], cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=300
    )
    assert done.returncode == 0 and "1 passed" in done.stdout, done.stdout
