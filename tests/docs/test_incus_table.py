"""The nova0 commands in the comparison with Incus exist, and no task needs more of them."""

import re
import shlex
from pathlib import Path

from nova0.cli import main

PAGE = Path(__file__).parents[2] / "docs/how-to/from-incus.md"


def test_everyday_tasks_take_no_more_commands_than_in_incus():
    rows = [line.split(" | ")[1:] for line in PAGE.read_text().splitlines() if "`incus " in line]
    assert len(rows) == 40
    parser = main.build_parser()
    for row in rows:
        incus, nova0 = (re.findall("`(.*?)`", cell) for cell in row)
        assert 0 < len(nova0) <= len(incus), row
        for command in nova0:
            words = shlex.split(command)[1:]
            assert parser.parse_args(words).parser.prog.startswith(f"nova0 {words[0]}")
