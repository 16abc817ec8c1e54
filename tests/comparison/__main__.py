"""Compares the behaviour of the working tree with that of a commit. CONTRIBUTING.md describes the method."""

import argparse
import difflib
import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import nova0
from tests.comparison import api
from tests.machine import Machine, clean_environment
from tests.upgrade.releases import ROOT, Environment, Release

_VOLATILE = re.compile(
    r"[0-9a-f]{8}-[0-9a-f-]{27}|[0-9a-f]{8,}|fa:16:3e(:\w\w){3}|\d{4}-\d\d-\d\d([T ][\d:.]+(Z|\+00:00)?)?"
    r"|(?<=127\.0\.0\.1:)\d+|\b\d{9,}(\.\d+)?|\d+\.\d+(?= m?s\b)|[\w+/=-]{43,}|(?<=n0compare-)\w+|T\d{6}Z"
)


def normalized(value):
    """Replace the random parts of a value, and sort the lists of objects, whose order may follow their IDs."""
    if isinstance(value, dict):
        return {normalized(key): normalized(one) for key, one in value.items()}
    if isinstance(value, list | tuple):
        items = list(map(normalized, value))
        return sorted(items, key=json.dumps) if all(isinstance(one, dict) for one in items) else items
    if isinstance(value, str):
        return _VOLATILE.sub("*", value)
    return "*" if isinstance(value, int | float) and 10**9 < value < 2 * 10**9 else value


def record(part, release):
    with tempfile.TemporaryDirectory(prefix="n0compare-") as name:
        folder = Path(name)
        Machine.python = Environment(folder / "python", release).python
        if part == "api":
            return normalized(api.record(folder))
        for unpacked in Path(sys.prefix).iterdir():  # The scenario starts programs that scripts/test unpacked there.
            if not (link := folder / "python" / unpacked.name).exists():
                link.symlink_to(unpacked)
        (folder / "code").mkdir()
        (folder / "code/tests").symlink_to((release.source() if release else ROOT) / "tests")
        command = [Machine.python, "-P", Path(__file__).with_name("commands.py"), folder, part]
        environment = clean_environment(folder) | {"PYTHONPATH": str(folder / "code")}
        subprocess.run(command, env=environment, cwd=folder, stdin=subprocess.DEVNULL, check=True)
        return normalized(json.loads((folder / "results.json").read_text()))


def compare(part, release):
    """Print the results that differ from both recordings of the commit, and return their number."""
    if not (file := ROOT / f"build/comparison/{release.commit}-{part}.json").exists():
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(json.dumps([record(part, release) for _ in range(2)]))
    (first, second), current = json.loads(file.read_text()), record(part, None)
    unstable = {key for key in first.keys() | second.keys() if first.get(key) != second.get(key)}
    changed = [key for key in sorted(first.keys() | current.keys()) if first.get(key) != current.get(key)]
    for key in (changed := [key for key in changed if key not in unstable]):
        before, after = (json.dumps(one.get(key), indent=1).splitlines() for one in (first, current))
        print(key, *list(difflib.unified_diff(before, after, n=1, lineterm=""))[2:30], sep="\n    ")
    print(f"{part}: {len(changed)} of {len(first)} results differ; {len(unstable)} vary between runs and were ignored")
    return len(changed)


if __name__ == "__main__":
    parser = argparse.ArgumentParser("scripts/compare", description=__doc__)
    parser.add_argument("commit")
    parser.add_argument("--only", action="append", choices=(parts := ("api", "text", "json")), help="repeatable")
    args = parser.parse_args()
    commit = subprocess.check_output(["git", "-C", ROOT, "rev-parse", f"{args.commit}^{{commit}}"], text=True).strip()
    sys.exit(sum(compare(part, Release(args.commit, commit, nova0.__version__)) for part in args.only or parts) > 0)
