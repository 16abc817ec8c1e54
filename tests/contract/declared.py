"""The declarations and the examples of the built-in services and of those in tests/additions."""

import runpy
from functools import cache
from pathlib import Path

from nova0.controller.specs import registry
from nova0.host.features import specs

ADDITIONS = Path(__file__).parents[1] / "additions/service"
ADDONS = [spec for spec in registry.specs() if spec.supervisor]  # Each needs a download, so it has its own test file.
# Only the processes of the clouds install the additions, so that no other test of this process sees them.
SPECS = sorted(
    [
        *(spec for spec in registry.specs() if spec not in ADDONS),
        *(runpy.run_path(str(one))["SPEC"] for one in ADDITIONS.glob("controller/*/spec.py")),
    ],
    key=lambda spec: spec.layer,
)
HOST_SPECS = [*specs.specs(), *(runpy.run_path(str(one))["SPEC"] for one in ADDITIONS.glob("host/*/spec.py"))]
HOST_FILES = [glob for spec in HOST_SPECS for glob in spec.files]
OWNED = {kind.name: (spec, kind) for spec in SPECS for kind in spec.owned}
CHECKS = [check.name for spec in SPECS for check in spec.checks]
# An incompatible host needs another release, so tests/upgrade/test_running_cloud.py verifies `versions`. The
# others need a broken process or shortened waits, so tests/faults verifies them. That of Ceph's pools is in
# tests/operations, and that of its add-on in tests/faults.
CHECKED_ELSEWHERE = ("versions", "alerts", "database", "tasks", "api", "ceph", "ceph_addon")


@cache
def collected(name):
    """Merge the dictionaries EXAMPLES, SETTINGS or FAULTS of all example files."""
    files = [*Path(__file__).parent.glob("examples/*.py"), *ADDITIONS.glob("examples/*.py")]
    return {key: value for file in sorted(files) for key, value in runpy.run_path(str(file)).get(name, {}).items()}


def example(kind):
    return collected("EXAMPLES")[kind]
