"""A join token as commands read and print it: not on a command line, which every user of a machine sees."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path

from nova0.cli.failure import Failure
from nova0.system import user_text

MOST = 16_384  # characters; a token has some hundred


def line(token: str, *, fake: bool, drivers: Sequence[str] = ()) -> str:
    """Return the command that joins another machine. Its last word is the token, in a here-string that `ps` hides."""
    options = ["--fake"] if fake else ["--auto-drivers", ",".join(drivers)] if drivers else []
    return " ".join(["nova0", "join", *options, "-", "<<<", token])


def read(word: str, file: str | None) -> str:
    """The token from a file, or standard input (a terminal asks for it, unseen). Raises Failure."""
    if word != "-":
        from nova0.cli import compat

        return compat.token_argument(word, file)
    if file is not None:
        try:
            token = user_text.read(Path(file), max_bytes=4 * MOST).content
        except (OSError, user_text.TextError) as error:
            raise Failure(f"--token-file {file}: {getattr(error, 'strerror', None) or error}") from error
        if not token.strip():
            raise Failure(f"--token-file {file} is empty: create a token with `nova0 token` on the controller", code=2)
    elif sys.stdin is not None and sys.stdin.isatty():
        from getpass import getpass

        token = getpass("token (from `nova0 token` on the controller): ")
    else:
        token = sys.stdin.readline(MOST) if sys.stdin is not None else ""
    token = token.rpartition("<<<")[2].strip()  # The input may be the whole line that `nova0 token` printed.
    if not token:
        raise Failure(
            "no token was given: `nova0 join -` reads it from standard input (create one with `nova0 token`)", code=2
        )
    return token
