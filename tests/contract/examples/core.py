import json
import signal
import time
from contextlib import contextmanager
from datetime import timedelta

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from nova0.controller import certificates, tls
from tests.contract.lab import moved_away
from tests.waiting import wait_until


@contextmanager
def frozen_host(lab):
    lab.host.send(signal.SIGSTOP, "up", "host")
    try:
        yield
    finally:
        lab.host.send(signal.SIGCONT, "host", "up")
        lab.wait_for_host()


@contextmanager
def reporting(lab, change):
    """Change the stored report of the host, which is frozen so that it sends no other."""
    with frozen_host(lab):
        wait_until(lambda: lab.admin.call("GET", "/v2.1/os-services?host=lab2")["services"][0]["state"] == "down")
        [(before,)] = lab.sql("SELECT state FROM host")
        change(state := json.loads(before))
        lab.sql("UPDATE host SET state = ?", json.dumps(state))
        yield
        lab.sql("UPDATE host SET state = ?", before)


@contextmanager
def host_issue(lab):
    with reporting(lab, lambda state: state.update(troubles=[{"what": "the disk is full", "remedy": "free space"}])):
        yield "the disk is full"


@contextmanager
def stale_standby(lab):
    lab.controller.run("standby", "add", "lab2")
    with frozen_host(lab):
        yield "the standby's copy"


@contextmanager
def lost_file(lab):
    """Record the file as the hourly scan does, which tests/unit/controller/test_specs.py verifies."""
    id = lab.tenant().need("images")
    lab.sql("INSERT INTO fact (name, value) VALUES ('missing_files', ?)", json.dumps([f"images/{id}"]))
    with moved_away(lab.controller.state / "images" / id):
        yield f"image {id}"


@contextmanager
def lost_volume(lab):
    id = (tenant := lab.tenant()).need("volumes")
    lab.sql("INSERT INTO fact (name, value) VALUES ('missing_resources', ?)", json.dumps({id: "volume"}))
    yield f"no host has the data of volume {id}"
    tenant.call("DELETE", f"/volume/v3/volumes/{id}")


@contextmanager
def unreadable_acme_settings(lab):
    """tests/faults/test_acme.py verifies the issues that need a CA."""
    lab.sql("INSERT INTO fact (name, value) VALUES ('acme', ?)", json.dumps("sealed with another key"))
    yield "the ACME settings cannot be decrypted"
    lab.controller.run("tls", "acme", "--off")


@contextmanager
def late_retention(lab):
    """The cloud first ran with a clock that was ten days behind."""
    lab.sql("DELETE FROM fact WHERE name = 'ageing_clock'")
    lab.sql("INSERT INTO fact (name, value) VALUES ('ageing_clock', ?)", json.dumps(time.time() - 10 * 86_400))
    yield "retention lags by 10.0 days"
    lab.controller.run("manage", "db", "sync-clock", "--yes")


@contextmanager
def expiring_authority(lab):
    key, path = ec.generate_private_key(ec.SECP256R1()), lab.controller.state / "tls" / tls.FORMER_CA
    former = certificates.issue("former", key.public_key(), key, lifetime=timedelta(hours=1), is_authority=True)
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(former.public_bytes(serialization.Encoding.PEM))
    yield "older copies of the cloud's CA"
    path.unlink()


@contextmanager
def dead_host(lab):
    with frozen_host(lab):
        yield "the host is down, with "


FAULTS = {
    "liveness": dead_host,
    "retention": late_retention,
    "certificates": expiring_authority,
    "tls": unreadable_acme_settings,
    "hosts": host_issue,
    "redundancy": stale_standby,
    "data_files": lost_file,
    "missing_data": lost_volume,
}
