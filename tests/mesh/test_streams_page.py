"""docs/reference/agent-api.md does what it says: its code runs."""

from __future__ import annotations

import re
from pathlib import Path

from cluster import Cluster

from tests.waiting import wait_until

PAGE = Path(__file__).parents[2] / "docs/reference/agent-api.md"


def test_the_code_of_the_page_runs(tmp_path):
    page = {}
    for code in re.findall(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL):
        exec(compile(code, str(PAGE), "exec"), page)
    (tmp_path / "a.txt").write_bytes(b"once upon a time")
    (tmp_path / "got").mkdir()
    net = Cluster(tmp_path)
    try:
        reader = net.bus("lab0", "controller", ("controller",))
        reader.start()
        for host in ("lab1", "lab2"):
            bus = net.bus(host)
            bus.serve(page["Shelf"](bus, tmp_path))
            bus.start()
        wait_until(lambda: sum(member.status == "up" for member in reader.members()) == 3)
        assert page["read"](reader, tmp_path / "got", ["lab1", "lab2"]) == b"0\n1\n2\n"
        assert (tmp_path / "got" / "a.txt").read_bytes() == b"once upon a time"
    finally:
        net.close()
