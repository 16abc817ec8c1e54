"""Defines the error that ends a command or a job with a message for the user."""

from __future__ import annotations


class Failure(Exception):
    """The message is one line that says what is wrong and what to do. `code` is 2 for wrong usage, and otherwise 1."""

    def __init__(self, message: str, code: int = 1) -> None:
        super().__init__(message)
        self.message = message
        self.code = code
