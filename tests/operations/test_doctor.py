"""An administrator has a host run `nova0 doctor`."""

from __future__ import annotations

import subprocess

import gevent
import pytest

from nova0.host.compute import doctor
from nova0.system import programs

PATH = "/nova0/v1/hosts/{}/doctor"


def test_those_who_ask_at_once_share_one_look_at_the_machine(world, monkeypatch):
    runs, run, admin = [], programs.run, world.users.admin
    monkeypatch.setattr(programs, "run", lambda command, **how: runs.append(command) or run(command, **how))
    asking = [gevent.spawn(admin.get, PATH.format("lab2")) for _ in range(3)]
    [checks, *others] = [one.get().json()["checks"] for one in asking]
    assert others == [checks, checks] and len(runs) == 1
    assert all(one.keys() == {"name", "state", "text", "remedy"} for one in checks)
    assert {"name": "fake driver", "state": "ok", "text": "can run here", "remedy": None} in checks


@pytest.mark.parametrize(
    ("done", "text"),
    [
        (None, "the checks did not finish within"),
        ((1, "", "Traceback\nOSError: \x1b broken\n"), "the checks exited with status 1: OSError:"),
        ((1, '[{"subject": "KVM", "level": "blocks", "found": "two\\nlines", "remedy": "on lab2"}]', ""), "two lines"),
    ],
)
def test_what_blocks_and_a_doctor_that_breaks_have_failed(world, monkeypatch, done, text):
    monkeypatch.setattr(doctor, "WITHIN_S", 0.001)
    if done:
        monkeypatch.setattr(programs, "run", lambda command, **how: subprocess.CompletedProcess(command, *done))
    [check] = world.users.admin.get(PATH.format("lab2")).json()["checks"]
    assert check["state"] == "failed" and check["text"].startswith(text) and "on lab2" in check["remedy"]


def test_refusals_name_the_host_and_the_remedy(world):
    admin = world.users.admin
    assert world.users.demo.get(PATH.format("lab2")).status_code == 403
    assert admin.get(PATH.format("nowhere")).status_code == 404
    world.cut.add("lab1")
    world.kill("lab2")
    for host in ("lab1", "lab2"):
        answer = admin.get(PATH.format(host))
        assert answer.status_code == 503 and host in answer.text and "nova0 doctor" in answer.text
