"""Nova0 goes on with what earlier commits left on disk: everything is found again, and what was under way ends."""

from __future__ import annotations

import pytest

from nova0.cli.machine import state
from tests.aws.clouds import Account
from tests.upgrade import added_in_0_4, fixture, make, optional_services
from tests.upgrade.cloud import MACHINES, Api, Cloud, lost
from tests.upgrade.releases import RELEASES

# The gate starts on the state of each release. The state of unreleased commits is left to the full tier.
RELEASED = tuple(f"-{release.commit[:10]}.tar.xz" for release in RELEASES)
ARCHIVES = [
    pytest.param(path, id=path.name, marks=() if path.name.endswith(RELEASED) else pytest.mark.full)
    for path in fixture.archives()
]


def test_every_release_has_a_fixture() -> None:
    assert [end for end in RELEASED if not any(path.name.endswith(end) for path in fixture.archives())] == []


@pytest.mark.covers("S212", "S092", "S044")
@pytest.mark.parametrize("archive", ARCHIVES)
def test_a_cloud_of_an_earlier_commit_goes_on(archive, tmp_path):
    told = fixture.unpack(archive, tmp_path)
    key = (tmp_path / "lab1/token.key").read_bytes()
    cloud = Cloud(tmp_path)
    try:
        cloud.up()
        demo = cloud.user("demo")
        cloud.rested(demo, told["coming"], "ACTIVE")
        cloud.gone(demo, told["going"])
        assert lost(told["api"], cloud.told()) == []

        Api.by_password(cloud.url, "auditor", told["password"], "audit")
        Api(cloud.url, {"methods": ["application_credential"], "application_credential": told["credential"]}, {})
        assert (tmp_path / "lab1/token.key").read_bytes() == key, "tokens given out before the upgrade stay good"
        assert demo("GET", f"/image/v2/images/{told['image']}/file").startswith(b"an image of a few words")
        if keys := told.get("aws"):
            account = Account(cloud.url, keys["access"], keys["secret"], None)
            assert account.s3.get_object(Bucket="files", Key="words")["Body"].read() == make.BYTES
            [part] = account.s3.list_parts(Bucket="files", Key="later", UploadId=keys["upload"])["Parts"]
            assert part["Size"] == len(make.BYTES) and account.ec2.describe_vpcs()["Vpcs"][0]["Tags"][0]["Key"] == "old"
            assert len(demo("GET", "/nova0/v1/certificates")["certificates"]) == 1
        if "optional" in told:
            optional_services.verify(cloud, keys, told["optional"])
        if "0.4" in told:
            added_in_0_4.verify(cloud, told["0.4"])

        servers = {one["name"]: one["id"] for one in demo("GET", "/v2.1/servers")["servers"]}
        for name in ("runs", "runs-too", "coming"):  # a host that had not taken up its guest would not know it
            demo("POST", f"/v2.1/servers/{servers[name]}/action", {"os-stop": None})
            cloud.rested(demo, servers[name], "SHUTOFF")
        cloud.nova0("lab1", "launch", "tiny", "new")
        assert "new" in cloud.nova0("lab1", "ps")

        cloud.down()
        cloud.up()
        demo = cloud.user("demo")
        states = {one["name"]: one["status"] for one in demo("GET", "/v2.1/servers/detail")["servers"]}
        assert states == {
            **{"runs": "SHUTOFF", "runs-too": "SHUTOFF", "coming": "SHUTOFF", "off": "SHUTOFF"},
            **{"paused": "PAUSED", "broken": "ERROR", "new": "ACTIVE"},
        }
        cloud.down()
        for log in tmp_path.glob("lab?/log/*.log"):
            assert "cannot be read" not in log.read_text(), f"{log} reports a file that was skipped"
        for machine in MACHINES:
            assert state.remove(tmp_path / machine) and not (tmp_path / machine).exists(), "a purge knows all its files"
    finally:
        cloud.kill()
