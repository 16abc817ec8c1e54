"""Shares, the start order and the snapshot commands, on an ephemeral cloud."""

import pytest

from nova0.cli.failure import Failure
from nova0.cli.main import main
from nova0.cli.servers import snapshots
from tests.unit.cli.test_everyday import admin as admin
from tests.unit.cli.test_everyday import demo as demo
from tests.unit.cli.test_everyday import nova0 as nova0
from tests.unit.cli.test_everyday import started as started


def test_a_server_is_placed_with_its_share_and_stays_there(nova0):
    assert "--host: fake1, fake2, fake3" in nova0("share create media /srv/media", code=2)
    nova0("share create media /srv/media --host fake3 --read-only")
    nova0("launch tiny web --share media")
    nova0("resize web m1.small --confirm")
    shown = nova0("show web --json")
    assert shown["host"] == "fake3" and shown["shares"][0]["read_only"]
    for line in ("migrate web", "migrate web --cold", "drain fake3"):
        assert "USB device of its host (media)" in nova0(line, code=1)
    assert "not copied: share media" in nova0("copy web twin")
    assert "another host" in nova0("share attach media twin --restart", code=1)
    assert "attached to web" in nova0("share rm media", code=1)
    nova0("fence fake3 --force")
    assert "share detach" in nova0("evacuate-host fake3 --yes", code=1)
    nova0("share detach media web")
    nova0("evacuate-host fake3 --yes")
    nova0("share rm media")


def test_only_its_project_uses_a_share_and_only_one_server_has_a_device(nova0, demo):
    nova0("share create stick 10C4:ea60 --host fake1")
    nova0("share create foreign /srv/x --host fake1 --project admin")
    assert "already shared" in nova0("share create again 10c4:ea60 --host fake1", code=1)
    assert [(one["name"], one["host"], one["source"]) for one in demo.get("nova0", "/shares")["shares"]] == [
        ("stick", None, None)
    ]
    with pytest.raises(Failure):
        demo.post(
            "nova0",
            "/shares",
            {"share": {"name": "a", "project_id": demo.project_id, "host": "fake1", "source": "/srv"}},
        )
    assert "has no share" in nova0(f"launch tiny a --share {nova0('share list --json')[0]['id']}", code=1)
    assert "cannot be read-only" in nova0("launch tiny a --share stick:ro", code=1)
    assert "chooses the path" in nova0("launch tiny a --share stick:/dev/x", code=1)
    nova0("launch tiny a --share stick")
    assert "attached to server a" in nova0("launch tiny b --share stick", code=1)
    nova0("rm a")
    nova0("launch tiny b --share stick")


def test_the_snapshot_commands_say_which_volumes_they_leave_out(nova0):
    nova0("volume create data 1")
    nova0("launch tiny web --volume data")
    assert "does not include 1 attached volume" in nova0("snapshot create web monday")
    assert "include" not in nova0("snapshot create web tuesday --volumes")
    assert "web and 1 volume" in nova0("snapshot restore web tuesday", code=2)
    assert "data is unchanged" in nova0("snapshot restore web monday --yes")
    nova0("snapshot delete web monday")
    assert "its snapshots: tuesday" in nova0("snapshot restore web monday", code=1)
    assert [one["name"] for one in nova0("snapshot list --json")] == nova0("show web --json")["snapshots"]


def test_options_that_would_have_no_effect_are_refused(nova0):
    assert "--env" in nova0("launch tiny web --env A=b", code=2)
    assert "0 to 300" in nova0("launch tiny web --start-delay 301", code=1)
    nova0("launch tiny web --start-order 0")
    assert "start order 0" in nova0("show web")
    assert "0 to 9999" in nova0("start-order web first", code=1)
    nova0("start-order web none")
    assert "start order" not in nova0("show web")


def test_a_restore_says_when_the_snapshot_lacks_the_user_data(nova0, started, monkeypatch, capsys):
    nova0("launch tiny web")
    nova0("snapshot create web one")
    assert "user data" not in nova0("snapshot restore web one --yes")
    monkeypatch.setattr(snapshots, "find", lambda *words, find=snapshots.find: find(*words) | {"has_settings": False})
    monkeypatch.setenv("OS_CLIENT_CONFIG_FILE", started.environment["OS_CLIENT_CONFIG_FILE"])
    assert main(["snapshot", "restore", "web", "one", "--yes"]) == 0
    assert "keeps its current user data" in capsys.readouterr().out
