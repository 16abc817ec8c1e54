"""`nova0 launch` reads the outcome of cloud-init and of user data from the console."""

import pytest

from nova0.cli.failure import Failure
from nova0.cli.servers import provisioning

pytestmark = pytest.mark.quick
STARTED = "Cloud-init v. 22.4.2 running 'modules:final' at Tue, 29 Dec 2026 12:00:00 +0000. Up 80 seconds.\r\n"
FINISHED = "Cloud-init v. 22.4.2 finished at Tue, 29 Dec 2026 12:00:09 +0000. Datasource DataSourceOpenStack.\r\n"


@pytest.fixture
def console(monkeypatch):
    """A list of console logs. Each read returns the next one, and the last one stays."""
    logs = []
    monkeypatch.setattr(provisioning.servers, "console", lambda *_: logs.pop(0) if len(logs) > 1 else logs[0])
    monkeypatch.setattr(provisioning, "POLL_INTERVAL_S", 0)
    return logs


def wait(has_user_data=True, timeout_s=60):
    provisioning.wait(None, "id", "web", has_user_data=has_user_data, timeout_s=timeout_s)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("nova0-tiny user data ended: 0", "None"),
        ("nova0-tiny user data ended: 127", "status 127"),
        ("nova0-tiny user data is not a #! script", "starts with #!"),
        ("cc_scripts_user.py[WARNING]: Failed to run module scripts-user (scripts in /var/lib/cloud)", "script failed"),
        ("util.py[WARNING]: Running module write_files (<module 'cloudinit.config'>) failed", "module write_files"),
        ("util.py[WARNING]: Failed loading yaml blob. Invalid format at line 3 column 1", "not valid YAML"),
    ],
)
def test_a_failure_is_found_on_the_console(console, line, expected):
    console.append(f"login:\r\n{line}\r\n")
    assert expected in str(provisioning.early_failure(None, "server"))


def test_it_waits_until_cloud_init_has_finished(console):
    console += ["login:", STARTED, STARTED + FINISHED, "not read"]
    wait()
    assert console == ["not read"]


def test_it_reports_a_timeout_and_a_guest_without_cloud_init(console, monkeypatch):
    console.append(STARTED)
    with pytest.raises(Failure, match="still running"):
        wait(timeout_s=-1)
    console[0] = "login:"
    monkeypatch.setattr(provisioning, "START_GRACE_S", -1)
    wait(has_user_data=False)
    with pytest.raises(Failure, match="no sign of cloud-init"):
        wait()
