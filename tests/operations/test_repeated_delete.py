"""A server in ERROR accepts a second delete, which the conductor may start after the first one has ended."""

from nova0.controller.conductor import instance_actions
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.servers.server_actions import system_context
from tests.operations import checker


def test_a_delete_of_an_already_deleted_server_ends_its_task_and_its_action(world):
    server = world.boot()
    world.do(server, "forceDelete")
    world.store.write(
        lambda: instance_actions.begin("delete", server, system_context(InstanceRow.known("uuid", server)))
    )
    world.wait_idle()
    assert checker.complaints(world) == []
