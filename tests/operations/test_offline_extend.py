"""In a pool that cannot extend online, an attached volume grows while its server is off."""

import pytest

from nova0.host.volumes.fake import FakeVolumeDriver
from tests.operations.test_boot_from_volume import backed, volumes_of
from tests.operations.test_volume_migration import act


@pytest.fixture(scope="module", autouse=True)
def pools_do_not_extend_online():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(FakeVolumeDriver, "extends_online", False)
        yield


@pytest.mark.parametrize(("off", "on"), [("os-stop", "os-start"), ("shelve", "unshelve")])
def test_a_root_volume_grows_while_its_server_is_off_and_cannot_start(world, off, on):
    server = backed(world)
    [root] = volumes_of(world, server)
    refused = act(world, root, "os-extend", new_size=9)
    assert (
        refused.status_code == 409
        and f"stop server {server}" in refused.text
        and "server remove volume" in refused.text
    )
    world.do(server, off)
    with world.held("extend") as reached:
        assert act(world, root, "os-extend", new_size=9).status_code == 202
        reached()
        assert world.act(server, on).status == 409 and not world.exports()
    world.wait_idle()
    assert (world.volume(root)["status"], world.volume(root)["size"]) == ("in-use", 9)
    assert world.do(server, on)["status"] == "ACTIVE"


def test_the_volume_of_a_suspended_server_does_not_grow(world):
    server = backed(world)
    world.do(server, "suspend")
    assert act(world, volumes_of(world, server)[0], "os-extend", new_size=9).status_code == 409
