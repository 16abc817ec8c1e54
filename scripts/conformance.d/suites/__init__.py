"""A file for each suite, found where it lies. Its docstring is its line of help.

`steps(cloud, choice)` yields the name and the outcomes of each step. `JOURNEY = True` adds the test that the
cloud is left as it was found. `options(choice)` gives nova0's options where they are not the defaults. A class
`Cloud` replaces the usual cloud of two hosts.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass

import results


@dataclass
class Choice:
    """Which tests of a suite the command line asks for."""

    steps: list[str]
    only: str
    unlisted: bool

    def of(self, step: str, every: Callable[[], list[str]] | None = None) -> list[str]:
        tests = results.listed(step)
        if self.unlisted and every:
            tests = sorted(set(every()) - set(tests))
        return self.among(tests)

    def among(self, tests: list[str]) -> list[str]:
        return [test for test in tests if re.search(self.only, test)]
