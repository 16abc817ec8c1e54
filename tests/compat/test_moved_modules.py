"""The former import paths of moved modules still work."""

import subprocess
import sys

from nova0.moved_modules import MOVED


def run(*lines):
    done = subprocess.run([sys.executable, "-c", "\n".join(lines)], capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    return done.stderr


def test_each_former_path_gives_the_current_module_and_warns():
    warnings = run(*(f"import nova0.{old} as a, nova0.{new} as b; assert a is b" for old, new in MOVED.items()))
    assert [old for old in MOVED if f"nova0.{old} is deprecated" not in warnings] == []


def test_the_contents_of_moved_packages_are_loaded_only_once():
    warnings = run(
        "from nova0.controller.operations.pause import Pause",
        "from nova0.controller.conductor.kinds import known",
        "assert known()['pause'] is Pause",
        "from nova0.controller.routing import tending",
        "import nova0.controller.routing.reach",
        "from nova0.controller.network.routing import reconcile",
        "assert tending is reconcile",
        "from nova0.objects.network import Port, topology",
        "assert Port is topology.Port",
    )
    assert "nova0.objects.network.Port is deprecated" in warnings


def test_nova0_uses_no_former_path():
    script = "from nova0.cli.machine.settings import declare_all; declare_all()"
    assert "deprecated" not in run(script, "from nova0.controller.api.application import load; load()")
