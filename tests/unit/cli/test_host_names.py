"""What a machine may be called in its cluster: looked at before anything is written, kept from then on."""

from __future__ import annotations

import shutil
import subprocess

import pytest

from nova0.mesh.trust import identity, names
from nova0.mesh.trust.certificate import Chain, issue
from tests.unit.cli.test_up import NOVA0
from tests.unit.cli.test_up import box as box  # a fixture

BAD = ["a/b", "", " lead", "two words", "a:b", "..", ".hidden", "-x", "new\nline", "esc\x1b[31m", "höst", "x" * 65]


@pytest.mark.parametrize("name", BAD)
def test_a_name_that_cannot_be_one_is_told_why(name):
    assert "letters, digits" in names.fault(name) and len(names.fault(name)) < 300


@pytest.mark.parametrize("name", ["lab1", "BOX2", "7", "a.b_c-d", "x" * 64])
def test_names_that_machines_have_are_taken(name):
    assert names.fault(name) == ""


@pytest.mark.parametrize("name", ["a/b", "..", "x" * 300, "esc\x1b[31m"])
@pytest.mark.full
def test_every_command_that_takes_one_refuses_it_and_writes_nothing(box, name):
    one = box("one")
    for words in (("up", "--fake"), ("join", "-"), ("agent", "run", "host"), ("token",)):
        done = one.run(*words, "--host", name, code=2, typed="x\n")
        assert "--host: host name" in done.stderr and done.stderr.count("\n") == 1 and "\x1b" not in done.stderr
    assert "option `host`" in one.run("up", "--fake", code=2, NOVA0_HOST=name).stderr
    assert not one.state.exists() and not one.clouds.exists()


def test_a_state_with_such_a_name_is_told_of_and_can_be_emptied(box):
    one = box("one")
    folder = one.state / "mesh"
    identity.create_cluster(folder, "one")
    me = identity.load(folder)
    bad = issue(me.signer(), me.cluster, "a/b", ("controller", "host"), me.pair.public)
    identity.store(folder, me.cluster, Chain(bad, me.chain.signers))
    said = one.run("up", "--fake", code=1).stderr
    assert "'a/b'" in said and "nova0 destroy --purge" in said
    one.run("destroy", "--purge", "--yes")
    assert not one.state.exists()
    one.up("--no-seed")


@pytest.mark.root
@pytest.mark.skipif(shutil.which("unshare") is None, reason="needs unshare, for a host name of its own")
@pytest.mark.full
def test_a_renamed_machine_goes_on_under_the_name_it_joined_with(box):
    one = box("first")
    up = [*NOVA0, "up", "--fake", "--no-seed", "--daemon", "--port", str(one.port)]

    def called(name, *words):
        return subprocess.run(
            ["unshare", "--uts", "sh", "-c", 'hostname "$1"; shift; exec "$@"', "sh", name, *words],
            env=one.environment, capture_output=True, text=True, timeout=90,
        )  # fmt: skip

    assert called("first", *up).returncode == 0
    one.run("down")
    done = called("second", *up)
    assert done.returncode == 0, done.stderr
    assert "hostname is now second, but this machine's name in the cluster remains first" in done.stderr
    assert {row["host"] for row in one.json("agents")} == {"first"}
    assert called("second", *NOVA0, "token").stdout.startswith("nova0 join --fake - <<< ")
    one.run("down")
    refused = one.run("up", "--fake", "--host", "third", code=2).stderr
    assert "cannot be renamed" in refused


@pytest.mark.full
def test_names_that_differ_only_in_case_are_one_and_a_name_is_free_again_after_its_machine_left(box):
    first, second, third = box("one"), box("two"), box("three")
    first.up("--no-seed")
    token = first.json("token", "--uses", "3")["token"]
    own = second.run("join", "-", "--fake", "--host", "ONE", code=1, typed=token).stderr
    assert "there is a host named one already" in own
    second.run("join", "-", "--fake", "--daemon", "--host", "two", typed=token)
    taken = third.run("join", "-", "--fake", "--host", "TWO", code=1, typed=token).stderr
    assert "there is a host named two already" in taken and "`nova0 evict two`" in taken
    second.run("leave", "--purge", "--yes")
    second.run("join", "-", "--fake", "--daemon", "--host", "two", typed=token)  # with the same token
    first.wait(lambda: any(m["node"] == "two/host" and m["status"] == "up" for m in first.json("agents")))
