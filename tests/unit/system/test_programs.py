"""Short programs: what they get, what they give, and that none outlives who waits for it."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import gevent
import pytest

from nova0.system import programs

pytestmark = pytest.mark.quick


def test_input_output_and_exit_code_of_many_at_once():
    text = "é" * 200_000  # more than a pipe holds
    runs = [gevent.spawn(programs.run, ["sh", "-c", f"cat; printf '\\377' >&2; exit {n}"], text) for n in range(20)]
    for n, run in enumerate(runs):
        done = run.get()
        assert (done.returncode, done.stdout, done.stderr) == (n, text, "\ufffd")


def test_it_is_looked_for_on_the_path_that_it_is_given():
    with pytest.raises(FileNotFoundError):
        programs.run(["sh"], env={"PATH": "/nowhere"})


def test_it_gets_no_file_of_ours(tmp_path):
    with open(tmp_path / "secret", "w") as file:
        os.set_inheritable(file.fileno(), True)
        assert "secret" not in programs.run(["ls", "-l", "/proc/self/fd"]).stdout


def test_it_ends_with_the_greenlet_that_waits(tmp_path):
    note = tmp_path / "pid"
    waiting = gevent.spawn(programs.run, ["sh", "-c", f"echo $$ > {note}; exec sleep 600"])
    while not (note.exists() and note.read_text()):
        gevent.sleep(0.01)
    waiting.kill()
    assert not Path("/proc", note.read_text().strip()).exists()


def test_without_gevents_patches():
    script = "from nova0.system import programs; raise SystemExit(programs.run(['sh', '-c', 'exit 7']).returncode)"
    assert subprocess.run([sys.executable, "-c", script], timeout=60).returncode == 7
