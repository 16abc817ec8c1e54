"""Finds the tests that cover a changed file."""

import functools
import re
import tomllib
from collections import Counter
from fnmatch import fnmatch
from pathlib import PurePath

from tests.selection import HERE, REPO


def mutant_tests() -> dict[str, list[str]]:
    """Return the tests that kill the mutants of each source file."""
    found = {}
    for path in sorted(REPO.glob("tests/mutants/*.toml")):
        for mutant in tomllib.loads(path.read_text()).values():
            found.setdefault(mutant["file"], []).extend(mutant.get("tests", ()))
    return found


class Affected:
    def __init__(self, covering: dict[str, list[str]], test_files: list[str]):
        self._covering, self._test_files = covering, sorted(test_files)
        self._rules = tomllib.loads((HERE / "paths.toml").read_text())
        self._mutants = mutant_tests()
        self._text = functools.cache(lambda file: (REPO / file).read_text())

    def tests(self, path: str) -> list[str]:
        """Return test files and test IDs, the most relevant first."""
        if path in self._test_files:
            return [path]
        patterns = [one for source, tests in self._rules.items() if fnmatch(path, source) for one in tests]
        by_rule = [file for pattern in patterns for file in self._test_files if fnmatch(file, pattern)]
        if path.startswith(("nova0/", "agents/")):
            found = self._covering.get(path) or self._of_directory(PurePath(path).parent)
        else:
            found = self._users(PurePath(path))
        return list(dict.fromkeys([*self._mutants.get(path, []), *by_rule, *found]))

    def _of_directory(self, directory):
        """Return the tests of a file's neighbours. A new module, a table of constants and a data file need this."""
        votes = Counter()
        for source, tests in self._covering.items():
            if PurePath(source).parent == directory:
                votes.update({file: 1 / rank for rank, file in enumerate(tests, 1)})
        return [file for file, _ in votes.most_common(5)]

    def _users(self, path):
        """Return the test files that import a helper, use a conftest.py, or mention a script or a document."""
        if path.name == "conftest.py":
            return [file for file in self._test_files if PurePath(file).is_relative_to(path.parent)]
        pattern = re.escape(str(path))
        if path.parts[0] == "tests" and path.suffix == ".py":
            pattern += rf"|^(?:from|import) (?!nova0\b).*\b{re.escape(path.stem)}\b"
        return [file for file in self._test_files if re.search(pattern, self._text(file), re.M)]
