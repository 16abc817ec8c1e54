"""A guest's view of IMDSv2 and of its profile. The host's metadata server listens on loopback for this test."""

import io
import os
import time
import uuid
from contextlib import closing
from types import SimpleNamespace

import boto3
import pytest
import requests
from botocore.config import Config
from botocore.utils import InstanceMetadataFetcher

from nova0.controller.api import guest_requests
from nova0.controller.ec2.actions import metadata_options
from nova0.controller.iam import associations, sessions
from nova0.controller.iam.tables import EntityRow
from nova0.host.metadata.profiles import Profiles
from nova0.host.metadata.server import MetadataServer
from nova0.objects.errors import InstanceNotFound
from nova0.rpcapi.conductor import ConductorAPI
from tests.aws.clouds import ISOLATED, TRUST, Account, error_of
from tests.waiting import wait_until

EVERYTHING = {"Action": "*", "Resource": "*"}


class Guest:
    """A running instance, which is the sender of every request to `url`."""

    def __init__(self, compute, account, **parameters):
        self.id = account.run(**parameters)["InstanceId"]
        account.wait(self.id, "running")
        [self.uuid] = (one.uuid for one in compute.host.records.all() if one.instance.name == self.id)
        self.server = MetadataServer("lab1", lambda *_: compute.told(self.uuid), 0, "127.0.0.1")
        self.server.profiles = Profiles(compute.host.bus)
        self.url = "http://{}:{}".format(*self.server.serve("network", None))

    def get(self, path, **headers):
        return requests.get(f"{self.url}/{path}", headers=headers, timeout=60)

    def keys(self):
        return InstanceMetadataFetcher(timeout=60, base_url=self.url, env={}).retrieve_iam_role_credentials()

    def client(self, service, url=None, **changes):
        keys = self.keys() | changes
        return boto3.client(
            service,
            "us-east-1",
            endpoint_url=url or self.url,
            aws_access_key_id=keys["access_key"],
            aws_secret_access_key=keys["secret_key"],
            aws_session_token=keys["token"],
            config=Config(retries={"total_max_attempts": 1}, signature_version="s3v4" if service == "s3" else "v4"),
        )


@pytest.fixture(scope="module", autouse=True)
def relay(cloud):
    cloud.conductor.admit_aws_request = guest_requests.GuestRequests(cloud.services).admit
    with pytest.MonkeyPatch.context() as patch:
        for name, value in ISOLATED.items():
            patch.setenv(name, value)
        yield


def user(cloud, project=None, role="member"):
    project = project or uuid.uuid4().hex
    http = cloud.new_user(uuid.uuid4().hex, project, role)
    key = http.post(f"/identity/v3/users/{http.user_id}/credentials/OS-EC2", {"tenant_id": http.project_id}).json()[
        "credential"
    ]
    account = Account(cloud.url, key["access"], key["secret"], http)
    account.project = project
    return account


@pytest.fixture
def account(cloud):
    return user(cloud)


@pytest.fixture
def launch(compute, account, request):
    def launched(profile="", **parameters):
        guest = Guest(compute, account, IamInstanceProfile={"Name": profile}, **parameters)
        request.addfinalizer(guest.server.close)
        return guest

    return launched


def test_the_options_decide_what_a_guest_can_read(compute, account, launch):
    guest = launch(MetadataOptions={"HttpTokens": "required"}, UserData="secret")
    assert account.instance(guest.id)["MetadataOptions"]["HttpPutResponseHopLimit"] == 1
    assert compute.told(guest.uuid).config_drive
    assert {guest.get(path).status_code for path in ("latest/user-data", "openstack/latest/user_data")} == {401}
    modify = account.ec2.modify_instance_metadata_options
    modify(InstanceId=guest.id, HttpTokens="optional")
    wait_until(lambda: guest.get("latest/user-data").text == "secret")
    assert guest.get("latest/dynamic/instance-identity/document").json()["region"] == "us-east-1"
    assert guest.get("latest/meta-data/iam/info").status_code == 404
    assert guest.get("openstack/latest/vendor_data2.json").json() == {}
    modify(InstanceId=guest.id, HttpEndpoint="disabled")
    wait_until(lambda: guest.get("latest/user-data").status_code == 403)
    assert error_of(modify, InstanceId=guest.id, HttpPutResponseHopLimit=65) == "InvalidParameterValue"
    assert error_of(modify, InstanceId=guest.id, InstanceMetadataTags="enabled") == "UnsupportedOperation"


def test_settings_that_an_old_host_would_ignore_are_refused(compute, account, monkeypatch):
    monkeypatch.setattr(metadata_options, "SERVICE_VERSION", 999)
    with pytest.raises(Exception, match="until these hosts are upgraded: lab1"):
        account.run(MetadataOptions={"HttpTokens": "required"})
    assert account.run()["MetadataOptions"]["HttpTokens"] == "optional"


def test_a_guest_uses_exactly_the_buckets_of_its_policy(account, launch):
    allowed, other, data = account.bucket(), account.bucket(), os.urandom(9 << 20)
    account.s3.put_object(Bucket=other, Key="k", Body=b"secret")
    name = account.profile({"Action": "s3:*Object", "Resource": f"arn:aws:s3:::{allowed}/*"})
    guest = launch(name, MetadataOptions={"HttpTokens": "required"})
    s3 = guest.client("s3")
    s3.upload_fileobj(io.BytesIO(data), allowed, "a b/é")
    assert s3.get_object(Bucket=allowed, Key="a b/é")["Body"].read() == data
    url = s3.generate_presigned_url("get_object", {"Bucket": allowed, "Key": "a b/é"})
    assert requests.get(url, timeout=60).content == data
    assert guest.client("sts").get_caller_identity()["Arn"].endswith(f":assumed-role/{name}/{guest.id}")
    assert error_of(guest.client("ec2").describe_instances) == "UnauthorizedOperation"
    assert error_of(s3.get_object, Bucket=other, Key="k") == error_of(s3.list_buckets) == "AccessDenied"
    assert error_of(s3.copy_object, Bucket=allowed, Key="k", CopySource=f"{other}/k") == "AccessDenied"
    assert error_of(s3.put_object, Bucket=other, Key="k", Body=data) == "AccessDenied"
    account.iam.attach_role_policy(RoleName=name, PolicyArn="arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess")
    assert s3.get_object(Bucket=other, Key="k")["Body"].read() == b"secret"


def test_an_administrators_role_stays_in_its_project_and_cannot_extend_itself(cloud, compute, account):
    admin, foreign = user(cloud, role="admin"), account.bucket(ACL="public-read")
    guest = Guest(compute, admin, IamInstanceProfile={"Name": (name := admin.profile(EVERYTHING))})
    with closing(guest.server):
        ec2, s3, iam = map(guest.client, ("ec2", "s3", "iam"))
        assert len(ec2.describe_instances()["Reservations"]) == 1
        assert error_of(iam.list_roles) == "AccessDenied"
        assert error_of(ec2.delete_key_pair, KeyName="laptop") == "UnauthorizedOperation"
        wanted = {"ImageId": admin.image_id(), "MinCount": 1, "MaxCount": 1, "IamInstanceProfile": {"Name": name}}
        assert error_of(ec2.run_instances, **wanted) == "UnauthorizedOperation"
        assert (
            error_of(s3.list_objects_v2, Bucket=foreign) == error_of(s3.delete_bucket, Bucket=foreign) == "AccessDenied"
        )
    arn = admin.instance(guest.id)["IamInstanceProfile"]["Arn"]
    assert error_of(account.run, IamInstanceProfile={"Arn": arn}) == "InvalidParameterValue"


def test_the_metadata_address_relays_only_the_instances_own_keys(account, launch, monkeypatch):
    guest, public = launch(account.profile(EVERYTHING)), account.bucket(ACL="public-read")
    assert guest.get(public).status_code == 404
    assert guest.get("identity/v3", Authorization="AWS4-HMAC-SHA256 x").status_code == 400
    own = Account(guest.url, account.access_key, account.secret_key, None)
    assert error_of(own.s3.list_buckets) == "AccessDenied"
    monkeypatch.setattr(guest_requests, "MAX_REQUESTS", 0)
    assert error_of(guest.client("s3").list_buckets) == "ServiceUnavailable"


def test_another_host_gets_no_keys(cloud, account, launch):
    guest, bus = launch(account.profile(EVERYTHING)), cloud.net.bus("lab2", "host", ("host",))
    bus.start()
    for call in (bus.stub(ConductorAPI).instance_keys, bus.stub(ConductorAPI).open_aws_request):
        with pytest.raises(InstanceNotFound):
            call(guest.uuid)


@pytest.mark.parametrize("who", ["creator", "attacher"])
def test_keys_have_no_more_rights_than_either_user(cloud, account, launch, who):
    creator = user(cloud, account.project)
    s3 = launch(creator.profile(EVERYTHING)).client("s3")
    s3.create_bucket(Bucket=who)
    http = (creator if who == "creator" else account).openstack
    roles = {one["name"]: one["id"] for one in cloud.admin.get("/identity/v3/roles").json()["roles"]}
    path = f"/identity/v3/projects/{http.project_id}/users/{http.user_id}/roles"
    cloud.admin.put(f"{path}/{roles['reader']}")
    cloud.admin.delete(f"{path}/{roles['member']}")
    assert len(s3.list_buckets()["Buckets"]) == 1 and error_of(s3.delete_bucket, Bucket=who) == "AccessDenied"
    cloud.admin.delete(f"/identity/v3/users/{http.user_id}")
    assert error_of(s3.list_buckets) == "InvalidAccessKeyId"


@pytest.mark.parametrize("event", ["termination", "disassociation", "replacement", "new role", "distrust"])
def test_copied_keys_stop_working_after(cloud, account, launch, event):
    guest = launch(name := account.profile(EVERYTHING))
    s3, ec2, iam = guest.client("s3", cloud.url), account.ec2, account.iam
    [association] = ec2.describe_iam_instance_profile_associations()["IamInstanceProfileAssociations"]
    id, both = association["AssociationId"], {"InstanceProfileName": name, "RoleName": name}
    associations.sweep(cloud.store, None)
    assert s3.list_buckets()["Buckets"] == []
    if event == "termination":
        ec2.terminate_instances(InstanceIds=[guest.id])
        account.wait(guest.id, "terminated")
    elif event == "disassociation":
        ec2.disassociate_iam_instance_profile(AssociationId=id)
        assert guest.keys() == {} and "IamInstanceProfile" not in account.instance(guest.id)
    elif event == "replacement":
        other = account.profile(EVERYTHING)
        ec2.replace_iam_instance_profile_association(AssociationId=id, IamInstanceProfile={"Name": other})
        assert guest.keys()["role_name"] == other
    elif event == "new role":
        iam.remove_role_from_instance_profile(**both)
        iam.delete_role_policy(RoleName=name, PolicyName="main")
        iam.delete_role(RoleName=name)
        iam.create_role(RoleName=name, AssumeRolePolicyDocument=TRUST)
        iam.add_role_to_instance_profile(**both)
    else:
        iam.update_assume_role_policy(RoleName=name, PolicyDocument=TRUST.replace("Allow", "Deny"))
    assert error_of(s3.list_buckets) == "InvalidAccessKeyId"
    associations.sweep(cloud.store, None)
    assert bool(cloud.store.read(lambda: EntityRow.one("id", id))) == (event in ("new role", "distrust"))


def test_keys_rotate_expire_and_need_their_token(account, launch, monkeypatch):
    guest, start = launch(account.profile(EVERYTHING)), time.time()
    monkeypatch.setattr(sessions, "time", clock := SimpleNamespace(time=lambda: start))
    first, s3 = guest.keys(), guest.client("s3")
    assert guest.keys() == first
    clock.time = lambda: start + sessions.ROTATION_S
    assert guest.keys()["secret_key"] != first["secret_key"] and s3.list_buckets()["Buckets"] == []
    for token in (None, first["token"]):
        assert error_of(guest.client("s3", token=token).list_buckets) == "InvalidAccessKeyId"
    clock.time = lambda: start + sessions.LIFETIME_S
    assert error_of(s3.list_buckets) == "InvalidAccessKeyId"
