"""Reads and writes coverage.txt, which lists the test files that cover each source file best."""

from collections import Counter

from tests.selection import HERE, REPO

FILE = HERE / "coverage.txt"
HEADER = "# `scripts/test record` writes this file. Each line has a source file and its test files, the best first.\n"
MAX_TESTS = 8


def parse(text) -> dict[str, list[str]]:
    rows = (line.split() for line in text.splitlines() if line and not line.startswith("#"))
    return {source: [_path(name) for name in names] for source, *names in rows}


def load() -> dict[str, list[str]]:
    return parse(FILE.read_text())


def text(covering) -> str:
    return HEADER + "".join(f"{source} {' '.join(map(_short, tests))}\n" for source, tests in sorted(covering.items()))


def _short(path):
    return path.removeprefix("tests/").removesuffix(".py").replace("/test_", "/")


def _path(name):
    directory, _, stem = name.rpartition("/")
    return f"tests/{directory}/test_{stem}.py"


def ranked(blocks: dict[str, set[int]], cost_s: dict[str, float]) -> list[str]:
    """Return the best of the test files that run blocks of one source file.

    Each choice takes the file with the most value for its cost. A block is worth less if many files run it, and much
    less once a chosen file runs it.
    """
    worth = {block: 1 / count for block, count in Counter(one for ran in blocks.values() for one in ran).items()}
    chosen, left = [], sorted(blocks)
    while left and len(chosen) < MAX_TESTS:
        best = max(left, key=lambda file: sum(worth[block] for block in blocks[file]) / (cost_s[file] + 5) ** 0.5)
        chosen.append(best)
        left.remove(best)
        for block in blocks[best]:
            worth[block] /= 10
    return chosen


def updated(covering, records, cost_s) -> dict[str, list[str]]:
    """Return the map with the test files of these records ranked again. Other test files keep their places."""
    blocks = {}
    for record in records:
        for source, lines in record["lines"].items():
            blocks.setdefault(source, {}).setdefault(record["file"], set()).update(lines)
    recorded = {record["file"] for record in records}
    result = {}
    for source in (one for one in {*covering, *blocks} if (REPO / one).exists()):
        ran = blocks.get(source, {})
        before = [file for file in covering.get(source, []) if (REPO / file).exists()]
        if set(before) <= recorded:
            before = []
        kept = [file for file in before if file not in recorded or file in ran]
        if tests := list(dict.fromkeys(kept + ranked(ran, cost_s)))[:MAX_TESTS]:
            result[source] = tests
    return result
