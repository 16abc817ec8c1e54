"""Defines how long work reports its progress and counts its results, whoever shows them."""

from __future__ import annotations

from typing import Protocol


class Progress(Protocol):
    def stage(self, name: str, detail: str = "") -> None:
        """Enter the stage `name`, or update its detail."""


def counted(number: int, noun: str) -> str:
    """Return a number with the singular or the regular plural of a noun."""
    return f"{number} {noun}{'' if number == 1 else 's'}"
