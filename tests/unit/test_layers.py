"""Import circles: none between modules, imports inside functions and for types only included.

The layers themselves are held by import-linter in scripts/lint.
"""

from __future__ import annotations

import ast
import re
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from nova0.controller.db import base_table
from nova0.controller.db.operation_tables import FactRow
from tests import foreign_writes, stores

REPO = Path(__file__).parents[2]


def module_name(path: Path) -> str:
    parts = path.relative_to(REPO).with_suffix("").parts
    parts = ("nova0", *parts) if parts[0] == "agents" else parts
    return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)


def imported(path: Path, known: set[str]) -> set[str]:
    """Modules of ours that this file names: to run, inside a function, or for types only."""
    found: set[str] = set()
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.Import):
            found |= {alias.name for alias in node.names} & known
        elif isinstance(node, ast.ImportFrom) and node.module:
            whole = {f"{node.module}.{alias.name}" for alias in node.names} & known
            found |= whole
            if len(whole) < len(node.names) and node.module in known:
                found.add(node.module)
    return found


def circles(graph: dict[str, set[str]]) -> list[list[str]]:
    """Every circle found by walking in depth, one for each edge that closes one."""
    found, done, path = [], set(), []

    def walk(name: str) -> None:
        if name in path:
            found.append([*path[path.index(name) :], name])
            return
        if name in done:
            return
        path.append(name)
        for other in sorted(graph.get(name, ())):
            walk(other)
        path.pop()
        done.add(name)

    for name in sorted(graph):
        walk(name)
    return found


def test_no_modules_import_each_other_in_a_circle():
    files = [*REPO.glob("nova0/**/*.py"), *REPO.glob("agents/*.py")]
    names = {module_name(path) for path in files}
    graph = {module_name(path): imported(path, names) - {module_name(path)} for path in files}
    assert [" -> ".join(circle) for circle in circles(graph)] == []


def test_no_api_module_opens_a_write_transaction_or_forges_a_request():
    controller = REPO / "nova0/controller"
    files = [*controller.glob("api/**/*.py"), *controller.glob("*/api/**/*.py")]
    forbidden = re.compile(
        r"store\.write\b|\btransactional\b|(?<![\w.])(?<!class )Request\("
        r"|(?<![\w.])(?:dataclasses\.)?replace\(\s*request,"
    )
    found = [(str(path.relative_to(controller)), use) for path in files for use in forbidden.findall(path.read_text())]
    assert found == [("api/service.py", "Request(")]  # The dispatcher builds the only request.


@pytest.mark.parametrize("package", foreign_writes.OWN_TABLES)
def test_a_front_end_names_no_table_of_a_service_in_a_write(package):
    tables = {table.__name__: table._meta.table_name for table in base_table.declared()}
    writes = re.compile(r"\b(\w+Row)\.(?:create|change|update|insert|delete|put|write)\w*\(|\b(set_instance)\(")
    found = [
        f"{path.name}: {name or function}"
        for path in (REPO / "nova0/controller" / package).rglob("*.py")
        for name, function in writes.findall(path.read_text())
        if tables.get(name) not in foreign_writes.OWN_TABLES[package]
    ]
    assert found == []


def test_a_write_that_the_search_would_miss_fails_when_it_runs(tmp_path):
    scope = {"__name__": "nova0.controller.ec2.sample", "row": FactRow(name="sample")}
    with closing(stores.open_store(tmp_path / "store.sqlite")) as store, pytest.raises(AssertionError, match="fact"):
        store.write(eval("lambda: row.delete_instance()", scope))


def test_a_circle_would_be_found():
    assert circles({"a": {"b"}, "b": {"c"}, "c": {"a"}}) == [["a", "b", "c", "a"]]


def test_an_import_counts_wherever_it_stands(tmp_path):
    file = tmp_path / "one.py"
    file.write_text(
        "from a import b\n"
        "if TYPE_CHECKING:\n    from c import Kind\n"
        "def late():\n    import d.e\n"
        "class Lazy:\n    def more(self):\n        from f import g, Other\n"
    )
    assert imported(file, {"a.b", "c", "d.e", "f", "f.g", "h"}) == {"a.b", "c", "d.e", "f", "f.g"}


@pytest.mark.parametrize(
    ("process", "never"),
    [
        ("controller", ["nova0.host", "libvirt"]),
        ("host", ["nova0.controller", "peewee"]),
    ],
)
@pytest.mark.covers("S189")
def test_a_process_loads_nothing_of_the_other_process(process, never):
    script = f"import sys; from nova0.processes import lifecycle; lifecycle._load({process!r}); "
    script += f"print([m for m in {never!r} if m in sys.modules])"
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stdout.strip()) == (0, "[]"), done.stderr[-500:]
