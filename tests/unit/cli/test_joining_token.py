"""A join token comes from standard input or a file, and as an argument only with a warning."""

from __future__ import annotations

import io
import subprocess
import sys

import pytest

from nova0.cli.cluster import joining_token
from nova0.cli.failure import Failure

pytestmark = pytest.mark.quick

TOKEN = "bUFya2VkVG9rZW4tMQ"


def test_an_argument_is_accepted_with_a_warning_that_does_not_repeat_it(capsys):
    assert joining_token.read(TOKEN, None) == TOKEN
    told = capsys.readouterr().err
    assert "nova0 join -" in told and "--token-file" in told and TOKEN not in told


@pytest.mark.parametrize("words", [["-"], []])
def test_it_is_read_from_standard_input(words, monkeypatch):
    monkeypatch.setattr(sys, "stdin", io.StringIO(f"  {TOKEN}\nmore\n"))
    assert joining_token.read(*(words or ["-"]), None) == TOKEN


def test_it_is_read_from_a_file_and_what_cannot_be_read_is_told(tmp_path):
    place = tmp_path / "token"
    place.write_text(f"{TOKEN}\n")
    assert joining_token.read("-", str(place)) == TOKEN
    with pytest.raises(Failure, match=r"--token-file .*none: No such file"):
        joining_token.read("-", str(tmp_path / "none"))
    place.write_bytes(b"\xff\xfe")
    with pytest.raises(Failure, match="--token-file"):
        joining_token.read("-", str(place))


@pytest.mark.parametrize("said", ["", "\n", "  \n"])
def test_nothing_that_came_is_told(said, monkeypatch):
    monkeypatch.setattr(sys, "stdin", io.StringIO(said))
    with pytest.raises(Failure, match="no token was given") as refused:
        joining_token.read("-", None)
    assert refused.value.code == 2


def test_the_line_that_is_printed_has_it_on_no_command_line(tmp_path):
    """As a shell runs it: what `nova0` is given."""
    nova0 = tmp_path / "nova0"
    nova0.write_text('#!/bin/sh\necho "given: $*"; tr "\\0" " " < /proc/$$/cmdline; echo; echo "read: $(cat)"\n')
    nova0.chmod(0o755)
    line = joining_token.line(TOKEN, fake=False)
    done = subprocess.run(
        ["bash"], input=line, env={"PATH": f"{tmp_path}:/usr/bin:/bin"}, capture_output=True, text=True, check=True
    )
    given, command, read = done.stdout.splitlines()
    assert given == "given: join -" and TOKEN not in command and read == f"read: {TOKEN}"
