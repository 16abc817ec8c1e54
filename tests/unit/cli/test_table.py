"""Tables of any width: nothing that is to be copied is cut, what is left out is named."""

from __future__ import annotations

import io

import pytest
from hypothesis import given
from hypothesis import strategies as st

from nova0.cli import output, terminal
from nova0.cli.main import main
from nova0.cli.table import Table, flowing, width, wrapped

pytestmark = pytest.mark.quick

TEXT = st.text(alphabet="ab -é漢", max_size=60).map(lambda text: " ".join(text.split()))
NAMES = ["NAME", "STATUS", "HOST", "DETAIL"]


@given(st.lists(st.tuples(TEXT, TEXT, TEXT, TEXT), max_size=6), st.integers(20, 200))
def test_every_word_is_whole_and_lines_fit_where_words_do(rows, columns):
    table = Table(NAMES, rows, columns, least=["HOST"], below="DETAIL")
    lines = list(table.lines())
    shown = "\n".join(lines).split()
    for row in rows:
        assert all(
            word in shown for at, cell in enumerate(row) if NAMES[at] not in table.left_out for word in cell.split()
        )
    longest = max([width(word) for row in rows for cell in row for word in cell.split()], default=0)
    names = max([width(row[0]) for row in rows], default=0)
    if names + 2 * max(longest, 24) + 8 <= columns:
        assert all(width(line) <= columns for line in lines if not line.startswith("    "))


def test_columns_go_the_least_important_first():
    row = ["a-server-with-a-long-name", "ACTIVE", "some-host.example", "10.80.0.7"]
    wide, narrow = (
        Table(["NAME", "STATUS", "HOST", "ADDRESS"], [row], columns, ["HOST", "ADDRESS"]) for columns in (80, 50)
    )
    assert wide.left_out == [] and narrow.left_out == ["HOST"]
    assert list(narrow.lines())[1].split() == [row[0], row[1], row[3]]


def test_a_wide_table_in_a_pipe_is_not_filled_up_with_blanks():
    rows = [["a", "x" * 350, "default"], ["b", "1", "default"]]
    assert list(Table(["OPTION", "VALUE", "FROM"], rows).lines())[2] == "b  1  default"


def test_a_long_line_breaks_at_blanks_and_is_one_line_when_copied():
    said = flowing("nova0: use `sudo adduser ann nova0` and log in again", 24)
    assert "\n" not in said and " ".join(said.split()) == "nova0: use `sudo adduser ann nova0` and log in again"
    assert said[:24].strip() == "nova0: use"
    assert wrapped("a `b c` d", 5) == ["a", "`b c`", "d"]


def test_an_amount_stays_with_its_unit():
    assert wrapped("wants 340 MB of 3.5 GB, since 3 min", 8) == ["wants", "340 MB", "of", "3.5 GB,", "since", "3 min"]


def test_the_short_names_of_images_fit_a_common_terminal(monkeypatch, capsys):
    monkeypatch.setattr("sys.stdout.isatty", lambda: True, raising=False)
    monkeypatch.setattr(terminal, "columns", lambda: 80)
    assert main(["image", "add", "--list"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert max(map(len, lines)) <= 80
    assert any(line.startswith("debian/12 ") and "debian/bookworm " in line and " 340 MB " in line for line in lines)
    assert sum(line.startswith(" ") for line in lines) <= 3, "only three names do not fit beside another"


def test_a_moving_line_stays_on_one_row(monkeypatch):
    out = io.StringIO()
    out.isatty = lambda: True
    monkeypatch.setattr("sys.stderr", out)
    monkeypatch.setattr(terminal, "columns", lambda: 40)
    progress = output.Progress()
    for number in range(6):
        progress.stage(f"stage {number}", "with a detail that is longer than the terminal is wide")
    assert all(width(drawn.removeprefix("\033[2K")) < 40 for drawn in out.getvalue().split("\r"))
    progress.end()
    assert "stage 0 0.0s" in out.getvalue().split("\r")[-1]
