"""The commands of docs/how-to/cells.md work on three simulated clouds."""

import subprocess
import sys

import pytest

from tests.machine import FakeMachine, drill_text
from tests.stock_client import forked_openstack

pytestmark = [pytest.mark.full, pytest.mark.once]


@pytest.fixture
def clouds(tmp_path):
    made = [FakeMachine(tmp_path / name) for name in ("top", "east", "west")]
    yield made
    for one in made:
        one.kill()


def test_the_commands_of_the_guide_link_use_and_move(clouds, tmp_path):
    top, east, west = clouds
    clients = forked_openstack().parent
    commands = f'nova0() {{ {sys.executable} -m nova0.cli.main "$@"; }}; sudo() {{ "$@"; }}; PATH={clients}:$PATH\n'

    def drill(machine, name, cell="east"):
        text = drill_text("cells.md", name).replace("east.example.org", f"127.0.0.1 --port {machine.port}")
        script = commands + text.replace("debian", "tiny").replace("east", cell)
        done = subprocess.run(
            ["bash", "-euc", script], env=machine.environment, cwd=tmp_path, input="", capture_output=True, text=True
        )
        assert done.returncode == 0, done.stdout + done.stderr

    top.run("up", "--daemon", "--port", top.port)
    for cell in (east, west):
        drill(cell, "token", cell.name)
        drill(top, "add", cell.name)
    for name in ("launch", "region", "move"):
        drill(top, name)
    assert {one["name"]: one["cell"] for one in top.json("ps")} == {"web": "west", "web2": "east"}
    assert [len(one.guests()) for one in clouds] == [0, 1, 1]
    [volume] = east.cloud().get("block-storage", "/volumes/detail", all_tenants="1")["volumes"]
    assert (volume["name"], len(volume["attachments"])) == ("data", 1)
