"""One cloud for the tests of a file. After each test it must be sound, and empty once its servers are deleted."""

from __future__ import annotations

import pytest

from nova0.config import CONF
from tests.operations import checker
from tests.operations.world import HOSTS, World


@pytest.fixture(scope="module")
def _world(request, tmp_path_factory):
    """The hosts that its file names as SHARING have one shared storage."""
    with pytest.MonkeyPatch.context() as patch:
        made = World(tmp_path_factory.mktemp("world"), patch, getattr(request.module, "SHARING", ()))
        yield made
        made.close()


@pytest.fixture
def world(_world):
    yield _world
    _world.on_point = lambda *point: None
    _world.on_bytes = lambda *message: None
    _world.heal()
    _world.only(*HOSTS)
    try:
        checker.settle(_world)
    finally:
        _world.history.clear()
        _world.clear()
    checker.settle(_world)


@pytest.fixture
def option():
    """`option(name, value, group)` holds until the test ends."""
    changed = []

    def change(name, value, group=None):
        changed.append((name, group))
        CONF.set_override(name, value, group)

    yield change
    for name, group in changed:
        CONF.clear_override(name, group)
