"""Runs periodic tasks through the agents' own timers, with a shorter interval."""

import os
from contextlib import contextmanager

import pytest
from nova0.agents.compute import ComputeAgent
from nova0.agents.conductor import ConductorAgent

from nova0.controller.db.compute_tables import HostRow
from tests.operations.world import CONTROLLER
from tests.waiting import wait_until

pytestmark = pytest.mark.full


@contextmanager
def running_often(machine, task):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(task, "_every", 0.02)  # This fails for a method that is not periodic.
        machine.bus.dispatcher.start_timers()
    try:
        yield
    finally:
        machine.bus.dispatcher.stop_timers()


@pytest.mark.covers("S292")
@pytest.mark.parametrize(
    ("column", "machine", "task"),
    [
        ("memory_mb_used", CONTROLLER, ConductorAgent.audit_claims),
        ("memory_mb", "lab1", ComputeAgent.update_available_resource),
    ],
)
def test_a_wrong_figure_of_a_host_is_corrected(world, column, machine, task):
    def shown():
        return world.request("GET", "/v2.1/os-hypervisors/statistics", version="2.1").json()["hypervisor_statistics"][
            column
        ]

    world.boot(host="lab1")
    correct = shown()
    world.store.write(HostRow.update(**{column: 99999}).where(HostRow.host == "lab1").execute)
    assert shown() != correct
    with running_often(world.machines[machine], task):
        wait_until(lambda: shown() == correct, shown)


@pytest.mark.covers("S294")
def test_only_an_old_and_unused_image_leaves_the_cache(world, option):
    option("fetch_images", True, "fake")
    used, recent, old = images = [world.new_image() for _ in range(3)]
    for server in [world.boot(host="lab1", imageRef=image) for image in images][1:]:
        world.do(server, "forceDelete")
    cache = world.machines["lab1"].images.directory
    for image in (used, old):
        os.utime(cache / image, (0, 0))
    with running_often(world.machines["lab1"], ComputeAgent.run_image_cache_manager_pass):
        wait_until(lambda: not (cache / old).exists(), "the old image is removed")
    assert (cache / used).exists() and (cache / recent).exists()
