"""Follows the recipe for a server attribute in CONTRIBUTING.md on a copy of the source. It needs no migration."""

from __future__ import annotations

import shutil
from pathlib import Path

from tests import preloaded
from tests.faults.processes import Cloud

REPO = Path(__file__).parents[2]
API = "controller/api/compute"
LINES = [  # the file, the beginning of a line in it, the new line above that one
    ("objects/instance.py", "    config_drive: bool", '    color: Word = "grey"'),
    (f"{API}/schemas/server.py", '        "min_count":', '        "color": {"enum": ["grey", "crimson"]},'),
    ("controller/compute/create.py", "    wanted_host: str", '    color: str = "grey"'),
    ("controller/compute/create.py", "            wanted_host=", "            color=wanted.color,"),
    (f"{API}/server_create.py", "        wanted_host=", '        color=body.get("color", "grey"),'),
    (f"{API}/views/server.py", '    view["config_drive"]', '    view["color"] = spec.color'),
]


def test_it_is_kept_shown_and_sent_to_the_host_and_older_servers_have_its_default(tmp_path, monkeypatch, request):
    code = tmp_path / "code/nova0"
    shutil.copytree(REPO / "nova0", code)
    shutil.copytree(REPO / "agents", code / "agents")
    monkeypatch.chdir(code.parent)  # where `python -m` finds it first
    monkeypatch.delenv(preloaded.DIRECTORY)  # A fork would not see the changes to the code.
    cloud = Cloud(tmp_path)
    request.addfinalizer(cloud.stop)
    older = cloud.rested(cloud.start().boot())
    assert "color" not in older
    cloud.stop()
    for file, below, line in LINES:
        text = (code / file).read_text()
        assert text.count(f"\n{below}") == 1, file
        (code / file).write_text(text.replace(f"\n{below}", f"\n{line}\n{below}"))
    for process in (cloud.controller, *cloud.hosts):
        process.start()

    body = {"name": "s", "imageRef": cloud.image, "flavorRef": older["flavor"]["id"], "networks": "none"}
    made = cloud.session.post(f"{cloud.url}/v2.1/servers", json={"server": body | {"color": "crimson"}})
    newer = cloud.rested(made.json()["server"]["id"])
    assert (newer["status"], newer["color"], cloud.server(older["id"])["color"]) == ("ACTIVE", "crimson", "grey")
    assert "crimson" in next(cloud.hosts[0].state.rglob(f"{newer['id']}.json")).read_text()
