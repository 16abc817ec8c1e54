"""Imports nova0, and separates the module variables that real processes do not share."""

import copy
import importlib
import pkgutil
import sys
import threading
from contextlib import suppress
from weakref import WeakValueDictionary

from gevent.lock import Semaphore
from gevent.thread import LockType

from tests.simulation.system.kernel import KERNEL
from tests.simulation.system.process import PRIVATE

NOT_IMPORTED = ("__main__", "nova0.processes.wsgi", "nova0.testing", "nova0.host.virt.", "nova0.host.image.tiny")
# These variables are registries or caches, whose contents are the same in every process.
SHARED = ("_compiled", "_classes", "_codecs", "_declared")


def import_all():
    """Import every module now, so that all options are declared, and no seed pays for an import."""
    importlib.import_module("nova0.cli.machine.settings").declare_all()
    for package in map(importlib.import_module, ("nova0", "nova0.agents")):
        for found in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            if not any(part in found.name for part in NOT_IMPORTED):
                with suppress(ImportError):  # An optional dependency is missing.
                    importlib.import_module(found.name)


def _maker(key, value):
    """Return a function that makes the variable's first value, if it is a lock or an empty private collection."""
    from nova0.system.fair_share import Slots

    if isinstance(value, LockType):
        return lambda _: LockType()
    if isinstance(value, Semaphore):
        return lambda _: type(value)(value.counter)
    if isinstance(value, threading.BoundedSemaphore):
        return lambda _: type(value)(value._initial_value)
    is_collection = isinstance(value, dict | set | WeakValueDictionary) and not value
    if isinstance(value, Slots) or (is_collection and key[0] == "_" and key[1].islower() and key not in SHARED):
        return lambda _: copy.deepcopy(value)
    return None


def _separate_options():
    from nova0.config import CONF

    def copied(options):
        return {name: dict(info) for name, info in options.items()}

    def new_state(_):
        state = {key: copy.copy(value) if isinstance(value, dict | list) else value for key, value in first.items()}
        state["_opts"], state["_groups"] = copied(first["_opts"]), copy.copy(first["_groups"])
        for name, group in first["_groups"].items():
            state["_groups"][name] = copy.copy(group)
            state["_groups"][name]._opts = copied(group._opts)
        return state

    first = vars(CONF)
    PRIVATE.append((_Attributes(CONF), "__dict__", new_state))


class _Attributes:
    """Lets the attributes of an object be swapped like the items of a dictionary."""

    def __init__(self, owner):
        self._owner = owner

    def __getitem__(self, name):
        return getattr(self._owner, name)

    def __setitem__(self, name, value):
        setattr(self._owner, name, value)


def _hash_by_first_use(kind):
    """Give a set of the class's instances an order that does not depend on their addresses."""

    def numbered(self):
        if (number := vars(self).get("_simulated_hash")) is None:
            KERNEL.hashes += 1
            number = vars(self)["_simulated_hash"] = KERNEL.hashes
        return number

    kind.__hash__ = numbered


def install():
    from nova0.controller.compute.operations.boot import Boot
    from nova0.system import clock, crashpoints

    for module in [one for name, one in sys.modules.items() if name.startswith("nova0.")]:
        for key, value in list(vars(module).items()):
            if isinstance(value, type):
                is_plain = value.__hash__ is object.__hash__ and value.__dictoffset__ and not issubclass(value, type)
                if is_plain and value.__module__ == module.__name__:
                    _hash_by_first_use(value)
            elif make := _maker(key, value):
                PRIVATE.append((vars(module), key, make))
    _separate_options()
    PRIVATE.append((_Attributes(Boot), "_deciding", lambda _: {}))
    PRIVATE.append((vars(clock), "_STARTED", lambda process: process.started_at))
    PRIVATE.append((vars(crashpoints), "_at", lambda process: process.crash_point[0]))
    PRIVATE.append((vars(crashpoints), "_left", lambda process: int(process.crash_point[2] or 1)))
