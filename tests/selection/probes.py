"""Measures which blocks of nova0 run and which SQL statements they send, in every process that a test starts.

`install` replaces the cached bytecode of each module with a version in which every block of a function first sets one
byte of a file that all processes of a pytest worker have mapped. The sources do not change.
"""

import ast
import builtins
import importlib.util
import json
import marshal
import mmap
import os
from pathlib import Path

from tests.selection import REPO

PACKAGES = ("nova0", "agents")
VARIABLE = "TEST_PROBES_FILE"  # Many tests remove the variables that begin with NOVA0_.
MAX_PROBES, STATEMENT_SLOTS = 1 << 17, 1 << 21
SIZE = MAX_PROBES + STATEMENT_SLOTS
CHECKED_HASH = 0b11  # These flags of a .pyc file make Python compile the source again once it changes (PEP 552).
_MAP_FILE = f"""
import builtins, mmap, os
try:
    with open(os.environ["{VARIABLE}"], "r+b") as file:
        builtins._probes = mmap.mmap(file.fileno(), {SIZE})
except (KeyError, OSError):
    builtins._probes = bytearray({SIZE})
"""
_PROLOGUE = f"if not hasattr(__import__('builtins'), '_probes'): exec({_MAP_FILE!r}, {{}})"
_SQLITE_BACKEND = "db/backends/sqlite.py"
# Statements that differ only in numbers or in the length of a list share a slot.
_STATEMENT_HASH = "__import__('zlib').crc32(sql.encode().translate(None, b'?,() 0123456789'))"
_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
_BRANCHES = (ast.If, ast.For, ast.While, ast.Try, ast.With, ast.Match)


def _statement(text, line):
    (statement,) = ast.parse(text).body
    for node in ast.walk(statement):
        node.lineno = node.end_lineno = line
        node.col_offset = node.end_col_offset = 0
    return statement


def _is_header(statement):
    """Return whether the statement is a docstring or another statement that has to come first."""
    if isinstance(statement, ast.ImportFrom):
        return statement.module == "__future__"
    return isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Constant)


def _add_probes(node, new_probe, in_function=False):
    """Insert a probe at the start of each block of a function, and after each statement that can leave the block."""
    in_function = isinstance(node, _FUNCTIONS) or (in_function and not isinstance(node, ast.ClassDef))
    for child in ast.iter_child_nodes(node):
        if not isinstance(child, ast.expr):
            _add_probes(child, new_probe, in_function)
    for field in ("body", "orelse", "finalbody") if in_function else ():
        block, needs_probe = [], True
        for statement in getattr(node, field, ()):
            if needs_probe and not _is_header(statement):
                block.append(_statement(f"_probes[{new_probe(statement.lineno)}] = 1", statement.lineno))
                needs_probe = False
            block.append(statement)
            needs_probe = needs_probe or isinstance(statement, _BRANCHES)
        if block:
            setattr(node, field, block)


def instrumented(source, filename, new_probe):
    """Compile a module with probes. `new_probe(line)` returns the index of the byte for the block at that line."""
    tree = ast.parse(source, filename)
    _add_probes(tree, new_probe)
    if filename.endswith(_SQLITE_BACKEND):
        (execute,) = (one for one in ast.walk(tree) if isinstance(one, _FUNCTIONS) and one.name == "execute_sql")
        probe = f"_probes[{MAX_PROBES} + {_STATEMENT_HASH} % {STATEMENT_SLOTS}] = 1"
        execute.body.insert(0, _statement(probe, execute.lineno))
    start = next((index for index, one in enumerate(tree.body) if not _is_header(one)), len(tree.body))
    tree.body.insert(start, _statement(_PROLOGUE, 1))
    return compile(tree, filename, "exec", dont_inherit=True)


def _modules():
    return sorted(path for package in PACKAGES for path in (REPO / package).rglob("*.py"))


def install(directory: Path):
    """Write the instrumented bytecode, and save the file and line of each probe in `directory`."""
    blocks = []
    for path in _modules():

        def new_probe(line, name=str(path.relative_to(REPO))):
            blocks.append((name, line))
            return len(blocks) - 1

        source = path.read_bytes()
        header = importlib.util.MAGIC_NUMBER + CHECKED_HASH.to_bytes(4, "little") + importlib.util.source_hash(source)
        cached = Path(importlib.util.cache_from_source(path))
        cached.parent.mkdir(exist_ok=True)
        cached.write_bytes(header + marshal.dumps(instrumented(source, str(path), new_probe)))
    assert len(blocks) <= MAX_PROBES, f"there are {len(blocks)} blocks: raise MAX_PROBES"
    (directory / "blocks.json").write_text(json.dumps(blocks))


def uninstall():
    for path in _modules():
        Path(importlib.util.cache_from_source(path)).unlink(missing_ok=True)


class Probes:
    """The bytes that this process and its descendants set."""

    def __init__(self, directory: Path, file: Path):
        self._blocks = json.loads((directory / "blocks.json").read_text())
        file.write_bytes(bytes(SIZE))
        file.chmod(0o666)  # Some processes run as other users.
        os.environ[VARIABLE] = str(file)
        with file.open("r+b") as opened:
            self._bytes = builtins._probes = mmap.mmap(opened.fileno(), SIZE)

    def take(self) -> dict[str, list[int]]:
        """Return the first lines of the blocks that ran since the last call, by source file."""
        lines = {}
        for (name, line), ran in zip(self._blocks, self._bytes[:MAX_PROBES], strict=False):
            if ran:
                lines.setdefault(name, []).append(line)
        self._bytes[:MAX_PROBES] = bytes(MAX_PROBES)
        return lines

    def take_statements(self) -> list[int]:
        """Return the slots of the statements that SQLite has run since the last call."""
        slots, slot = [], MAX_PROBES
        while (slot := self._bytes.find(b"\1", slot)) >= 0:
            slots.append(slot)
            self._bytes[slot] = 0
        return slots
