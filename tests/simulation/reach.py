"""Counts the operations, steps, rollbacks, crash points, health checks and functions that the seeds reach."""

import ast
import inspect
import re
import sys
import tomllib
from collections import Counter
from fnmatch import fnmatchcase
from importlib.machinery import SourceFileLoader
from pathlib import Path

TOP = Path(__file__).parents[2]
COUNTS = Counter()  # A key has a group and a name, such as "step boot.prepare".
GROUPS = ("operation", "step", "failure", "rollback", "crash point", "crash at", "health check")
ONLY_SHOWN = ("failure ", "crash at ")  # They need a fault in one rare operation, so a batch may lack some.
AREAS = {
    "operations": ("controller/conductor/*", "controller/*/operations/*", "controller/workflows/*"),
    "recovery": ("controller/recovery/*",),
    "backups": ("controller/*backups/*", "controller/compute/backup_*", "controller/compute/plan_backups.py"),
    "health": ("controller/health/*", "controller/alerts/*", "controller/*/health.py", "alerting/*"),
}
_STEP_NAMES = re.compile(r"\b(?:next|or_else|then)=[^,)\n]*")


def _area(path):
    name = path.removeprefix(f"{TOP}/nova0/")
    return next((area for area, patterns in AREAS.items() if any(fnmatchcase(name, one) for one in patterns)), None)


def _functions(tree, path):
    """Yield the key and the node of each function, including the nested ones."""
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef):
            yield f"function {Path(path).relative_to(TOP)}:{node.lineno} {node.name}", node


def count_functions():
    """Make each function of the areas count its calls. Call this before nova0 is imported."""
    get_code = SourceFileLoader.get_code

    def instrumented(loader, name):
        if not _area(loader.path):
            return get_code(loader, name)
        tree = ast.parse(loader.get_data(loader.path))
        for key, node in list(_functions(tree, loader.path)):
            [count] = ast.parse(f"__import__('sys').modules[{__name__!r}].COUNTS[{key!r}] += 1").body
            for part in ast.walk(count):
                ast.copy_location(part, node)
            node.body.insert(ast.get_docstring(node) is not None, count)
        return compile(tree, loader.path, "exec", dont_inherit=True)

    SourceFileLoader.get_code = instrumented


def install():
    """Count at the crash points, which the conductor also has around each step, and in the health checks."""
    from nova0.controller.conductor.execution import Execution
    from nova0.controller.health import issues
    from nova0.system import crashpoints

    crash_point, run_check, turn_back = crashpoints.crash_point, issues._run, Execution._turn_back

    def passed(name):
        step, _, moment = name.rpartition(".")
        if moment == "begun":
            COUNTS[f"rollback {step.removesuffix('.undo')}" if step.endswith(".undo") else f"step {step}"] += 1
        COUNTS[f"crash point {point_group(name)}"] += 1
        for callback in ON_CRASH_POINT:
            callback(name)
        crash_point(name)

    def checked(services, check):
        COUNTS[f"health check {check.name}"] += bool(found := run_check(services, check))
        return found

    def failed(execution, error):
        COUNTS[f"failure {execution.row.kind}"] += 1
        return turn_back(execution, error)

    for name, module in list(sys.modules.items()):
        if name.startswith("nova0.") and vars(module).get("crash_point") is crash_point and module is not crashpoints:
            module.crash_point = passed
    issues._run, Execution._turn_back = checked, failed


ON_CRASH_POINT = []  # Each function gets the name of a crash point, in the process that passes it.


def point_group(name):
    """Return the kind of operation for the points around a step, and otherwise the point's own name."""
    around_step = re.fullmatch(r"(.+?)\.\w+(?:\.undo)?\.(?:begun|done|committed)", name)
    return around_step[1] if around_step and not name.startswith("host.") else name


def declared():
    """Return the keys that the product's declarations and source define."""
    from nova0.controller.conductor import kinds
    from nova0.controller.specs import registry

    keys = [f"health check {check.name}" for spec in registry.specs() for check in spec.checks]
    points = list(kinds.known())
    for path in sorted((TOP / "nova0").rglob("*.py")):
        points += re.findall(r'crash_point\("([\w.]+)"\)', path.read_text())
    keys += [f"{group} {point}" for point in points for group in ("crash point", "crash at")]
    for name, kind in kinds.known().items():
        source = "".join(inspect.getsource(one) for one in kind.__mro__ if one.__module__.startswith("nova0."))
        named = re.findall(r'"(\w+)"', " ".join(_STEP_NAMES.findall(source)))
        steps = dict.fromkeys([*kind.steps, *(one for one in named if hasattr(kind, one))])
        keys += [f"operation {name}", f"failure {name}", *(f"step {name}.{step}" for step in steps)]
        keys += [f"rollback {name}.{step}" for step in kind.undo if step in steps]
    return keys


def report(counts, with_functions):
    """Return the lines of the report, and the keys that stay at zero without a reason in unreached.toml."""
    reasons = tomllib.loads(Path(__file__).with_name("unreached.toml").read_text())
    excused = [pattern for patterns in reasons.values() for pattern in patterns]
    lines, keys = [], declared()
    for group in GROUPS:
        own = {key.removeprefix(f"{group} "): counts[key] for key in keys if key.startswith(f"{group} ")}
        listed = ", ".join(f"{name} {count}" for name, count in own.items())
        lines.append(f"{group} ({sum(map(bool, own.values()))} of {len(own)}): {listed}")
    unreached = [key for key in keys if not counts[key] and not key.startswith(ONLY_SHOWN)]
    missed = [key for key in unreached if not any(fnmatchcase(key, one) for one in excused)]
    return lines + (_function_report(counts) if with_functions else []), missed


def _function_report(counts):
    by_area = {area: [] for area in AREAS}
    for path in sorted(map(str, (TOP / "nova0").rglob("*.py"))):
        if area := _area(path):
            by_area[area] += [key for key, _ in _functions(ast.parse(Path(path).read_text()), path)]
    by_area["all areas"] = [key for keys in by_area.values() for key in keys]
    lines = [f"never called: {key.removeprefix('function ')}" for key in by_area["all areas"] if not counts[key]]
    for area, keys in by_area.items():
        called = sum(bool(counts[key]) for key in keys)
        lines.append(f"functions of {area}: {called} of {len(keys)} called ({called / len(keys):.1%})")
    return lines
