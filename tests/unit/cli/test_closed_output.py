"""Output that cannot carry a letter, is read by nobody, full or closed: commands end quietly, with work done."""

from __future__ import annotations

import json
import subprocess

import pytest

from nova0.cli import terminal
from tests.unit.cli.test_up import NOVA0
from tests.unit.cli.test_up import box as box  # a fixture
from tests.unit.cli.test_up import lab as lab  # a fixture

COMMAND = " ".join(NOVA0)


def shell(one, line, **more):
    """rc of nova0 in `line`, where it is $N."""
    script = f"N='{COMMAND}'; {line}"
    return subprocess.run(
        ["bash", "-c", script], env={**one.environment, **more}, cwd=one.folder, capture_output=True, text=True,
        timeout=90,
    )  # fmt: skip


@pytest.mark.parametrize(
    ("line", "code"),
    [
        ("$N version | true; exit ${PIPESTATUS[0]}", 141),
        ("$N --help | true; exit ${PIPESTATUS[0]}", 141),
        ("$N version >&-", 0),
        ("$N version 2>&-", 0),
        ("$N nonesuch 2>&-", 2),
        ("$N --config-file none.conf config show 2>/dev/full", 1),
        ("$N version <&- >&- 2>&-", 0),
    ],
)
def test_a_command_ends_quietly_where_its_output_is_not_read(box, line, code):
    one = box("one")
    one.environment["PYTHONUNBUFFERED"] = ""
    done = shell(one, "sleep 0; " + line)
    assert (done.returncode, done.stderr) == (code, "") or (done.returncode, done.stderr, code) == (0, "", 141)


def test_a_full_disk_is_told_once(box):
    done = shell(box("one"), "$N version >/dev/full")
    assert (done.returncode, done.stderr) == (1, "nova0: standard output: No space left on device\n")


@pytest.mark.parametrize("encoding", ["ascii", "latin-1", "C", "utf-8"])
@pytest.mark.full
def test_names_that_the_output_cannot_carry_are_written_out(lab, encoding):
    more = {"LC_ALL": "C", "PYTHONCOERCECLOCALE": "0", "PYTHONUTF8": "0"} if encoding == "C" else {}
    more = more or {"PYTHONIOENCODING": encoding}
    if "caf\u00e9 \u2713" not in [row["name"] for row in lab.json("ps")]:
        lab.run("launch", "tiny", "caf\u00e9 \u2713")
    done = subprocess.run([*NOVA0, "ps"], env={**lab.environment, **more}, capture_output=True, timeout=90)
    assert done.returncode == 0 and b"caf" in done.stdout and b"bug in nova0" not in done.stderr
    shown = subprocess.run([*NOVA0, "ps", "--json"], env={**lab.environment, **more}, capture_output=True, timeout=90)
    rows = json.loads(shown.stdout.decode("latin-1" if encoding == "latin-1" else "utf-8"))
    assert "caf\u00e9 \u2713" in [row["name"] for row in rows]


@pytest.mark.full
def test_what_was_begun_is_done_though_nobody_reads_of_it(box):
    one = box("one")
    up = f"$N up --fake --daemon --no-seed --port {one.port} --host one"
    assert shell(one, f"{up} 2>&- | true").stderr == ""
    assert {row["status"] for row in one.json("agents")} == {"up"}
    watched = shell(one, "$N watch | head -n 1")
    assert "watching" in watched.stdout and watched.stderr == ""
    assert shell(one, "$N down >/dev/full").returncode == 1
    assert "nova0 is not running on this machine" in one.run("agents", code=1).stderr


def test_letters_are_written_out_as_json_writes_them():
    assert terminal.encodable("caf\u00e9 \U0001f600", "ascii") == "caf\\u00e9 \\ud83d\\ude00"
    assert json.loads('"' + terminal.encodable("\U0001f600", "latin-1") + '"') == "\U0001f600"
