"""The commands of docs/tutorial/home-lab.md work on a simulated cloud, and print the lines that the page quotes."""

import re
import subprocess
import sys

import pytest

from tests import alert_receivers
from tests.docs.test_shell_blocks import BLOCK
from tests.machine import FakeMachine
from tests.tiers import REPO

pytestmark = [pytest.mark.full, pytest.mark.once]

# These match a recovery key, a plan's ID, a backup's name and the time zone of a plan.
VARYING = re.compile(r"(?:[A-Z2-7]{4}-)+[A-Z2-7]{4}|(?<=plan )[0-9a-f]{8}|\d{6}-\d{8}T\d{6}Z|(?<=02:00 )[^,\s]+")


@pytest.fixture
def lab(tmp_path):
    made = FakeMachine(tmp_path / "lab1", **alert_receivers.overriding(tmp_path, alert_receivers.SOONER))
    yield made
    made.kill()


@pytest.fixture
def receiver(tmp_path):
    with alert_receivers.webhook(tmp_path / "receiver") as made:
        yield made


def test_the_tutorial_restores_a_server_and_reports_a_failed_backup(lab, receiver, tmp_path):
    (tmp_path / "backup").mkdir()
    page = (REPO / "docs/tutorial/home-lab.md").read_text()
    for written, local in {
        "up --daemon": f"up --daemon --port {lab.port}",
        "launch debian": "launch tiny",
        "/srv/": f"{tmp_path}/",
        "ntfy://TOPIC": f"ntfy://{receiver.address}/lab",
        "https://monitor.example.org": f"http://{receiver.address}",
    }.items():
        assert written in page
        page = page.replace(written, local)
    prelude = f'nova0() {{ {sys.executable} -m nova0.cli.main "$@" 2>&1; }}\n'

    printed = ""
    for comment, language, text in BLOCK.findall(page):
        assert language in ("sh", "text"), text
        if language == "text":
            assert VARYING.sub("*", text) in VARYING.sub("*", printed)
        elif not comment.startswith("not run: "):
            done = subprocess.run(
                ["bash", "-euc", prelude + text],
                env=lab.environment,
                cwd=tmp_path,
                input="",
                capture_output=True,
                text=True,
                timeout=300,
            )
            assert done.returncode == 0, f"{text}\n{done.stdout}\n{done.stderr}"
            printed = done.stdout
            if "FAILED" in printed:  # The reader waits for the alert here. The first message was the test.
                assert "is the plan's disk mounted?" in receiver.wait_for(2)["message"]

    assert receiver.wait_for(3)["message"].startswith("Resolved:")
    assert "/ping/TOKEN" in [one["path"] for one in receiver.requests()]
    assert [(one["name"], one["status"]) for one in lab.json("ps")] == [("wiki", "ACTIVE")]
