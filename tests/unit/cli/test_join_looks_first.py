"""`nova0 join` spends its token last: what would keep the agents from starting is told before."""

from __future__ import annotations

import pytest

from tests.unit.cli.test_up import box as box  # a fixture


@pytest.fixture
def first(box):
    one = box("one")
    one.up("--no-seed")
    return one


@pytest.mark.covers("S027")
@pytest.mark.full
def test_what_keeps_a_host_from_starting_is_told_before_the_token_is_spent(first, box):
    second = box("two")
    token = first.json("token", "--host", "two")["token"]
    join = ("join", "-", "--daemon", "--host", "two")
    for words, more, named in (
        (("--driver", "nosuch.module:Driver"), {}, "nosuch.module:Driver"),
        (("--driver", "vmwareapi"), {}, "use fake, ironic, libvirt"),
        (("--fake",), {"NOVA0_MESH__LISTEN": "192.0.2.9"}, "192.0.2.9 is not an address of this machine"),
        (("--fake",), {"NOVA0_MESH__METRICS_LISTEN": f"127.0.0.1:{first.port}"}, "metrics_listen"),
        (("--fake",), {"NOVA0_STATE_PATH": str(second.state / ("long" * 25))}, "too long for a socket path"),
    ):
        said = second.run(*join, *words, code=1, typed=token, **more).stderr
        assert named in said and "The token was not used" in said and said.count("\n") == 1, said
        assert not (second.state / "mesh/node.cert").exists()
    second.run(*join, "--fake", typed=token)
    first.wait(lambda: any(m["node"] == "two/host" and m["status"] == "up" for m in first.json("agents")))
    second.run("down")
    again = second.run(*join, "--fake", code=1, typed=token).stderr
    assert "start it with `nova0 up`" in again and "`nova0 leave`" in again


def test_a_member_needs_no_driver(first, box):
    second = box("two")
    token = first.json("token", "--role", "member")["token"]
    second.run("join", "-", "--daemon", "--host", "two", "--driver", "nosuch.module:Driver", typed=token)
    first.wait(lambda: any(m["node"] == "two/host" and m["status"] == "up" for m in first.json("agents")))


@pytest.mark.full
def test_a_start_that_fails_after_the_join_says_how_it_goes_on(first, box):
    second = box("two")
    (second.folder / "broken.py").write_text(
        "from nova0.host.virt.fake import FakeDriver\n"
        "from nova0.objects.errors import DriverError\n"
        "class Broken(FakeDriver):\n"
        "    def open(self):\n"
        "        raise DriverError('the disk of this host is gone')\n"
    )
    token = first.json("token")["token"]
    words = ("join", "-", "--daemon", "--host", "two", "--driver", "broken:Broken")
    said = second.run(*words, code=1, typed=token, PYTHONPATH=str(second.folder)).stderr
    assert "the disk of this host is gone" in said and "run `nova0 up` to start it" in said
    second.run("up", "--fake", "--daemon")
    first.wait(lambda: any(m["node"] == "two/host" and m["status"] == "up" for m in first.json("agents")))
