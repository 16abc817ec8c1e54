"""Asking before something is lost."""

from __future__ import annotations

import sys

from nova0.cli.failure import Failure


def confirm(question: str, yes: bool) -> None:
    """Ask on a terminal; `yes`: it was answered on the command line. Raises Failure without a yes: of wrong
    usage (2) where nobody can be asked."""
    if yes:
        return
    if not sys.stdin.isatty():
        raise Failure(f"{question} Use --yes to confirm", code=2)
    if not agrees(question):
        raise Failure("nothing was done")


def agrees(question: str) -> bool:
    """Ask a yes-or-no question on the terminal. The default is no."""
    prompt = f"{question} [y/N] "
    if not sys.stdout.isatty():  # A program reads the output, and the user would not see the question.
        print(prompt, end="", file=sys.stderr, flush=True)
        prompt = ""
    try:
        return input(prompt).strip().lower() in ("y", "yes")
    except EOFError:
        return False
