"""The parts of direct volume access that need no guest."""

from nova0.host.volumes.direct import PASSED_FILES, DirectDisks


def test_the_link_that_a_crash_left_is_removed(tmp_path):
    (link := tmp_path / PASSED_FILES / "volume").parent.mkdir(parents=True)
    link.touch()
    DirectDisks().open(tmp_path, lambda server: None)
    assert not link.exists()
