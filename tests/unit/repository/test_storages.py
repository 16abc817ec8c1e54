"""Every storage passes this suite. MinIO and Garage come from conda-forge, so their cases are in the long tier."""

import itertools
import random
import re
import threading
from contextlib import ExitStack, closing

import pytest

from nova0.objects.backup import Extent
from nova0.objects.backup_plan import S3Login
from nova0.repository import destination, maintenance, outages, s3_storage
from nova0.repository.directory import Directory
from nova0.repository.repository import BLOCK_BYTES, Repository
from nova0.repository.s3_storage import S3Storage
from nova0.repository.storage import DestinationError, HostStorage
from nova0.system.failure import Failure
from tests import destinations
from tests.unit.cli.test_backup_read_errors import Relay, verify
from tests.unit.cli.test_backup_repository import ID, KEY, add, block_of
from tests.waiting import wait_until

_REAL = [pytest.mark.root, pytest.mark.full]
SERVERS = [
    pytest.param("ceph", marks=_REAL),
    *(pytest.param(one, marks=pytest.mark.long) for one in ("minio", "garage")),
]
MOUNTS = [pytest.param(kind, marks=_REAL) for kind in ("exfat", "rclone", "no-chmod")]
_numbers = itertools.count()


@pytest.fixture(scope="module")
def started(tmp_path_factory):
    """Return a function that starts a server or mounts a file system once for the module."""
    found = {}
    with ExitStack() as stack:

        def start(kind):
            if kind not in found:
                provide = destinations.s3_server if kind in ("ceph", "minio", "garage") else destinations.mounted
                found[kind] = stack.enter_context(provide(kind, tmp_path_factory.mktemp(kind)))
            return found[kind]

        yield start


def bucket(server, url=None):
    login = S3Login(access_key=server.access_key, secret_key=server.secret_key)
    return S3Storage(url or server.url, f"bucket{next(_numbers)}", "lab", login)


@pytest.fixture(params=["directory", "host", *MOUNTS, *SERVERS])
def storage(request, started, tmp_path):
    if request.param in ("directory", "host"):
        return Directory(tmp_path) if request.param == "directory" else HostStorage(Relay(), "lab2", str(tmp_path))
    place = started(request.param)
    return (
        bucket(place) if request.param in ("ceph", "minio", "garage") else Directory(place / f"backups{next(_numbers)}")
    )


def test_files_are_written_listed_read_renamed_and_deleted(storage):
    Repository.create(storage, "cluster")
    name = "blocks/ab/" + "ab" * 32
    assert (storage.read(name, 10), dict(storage.sizes("blocks/ab"))) == (None, {})
    for data in (b"", b"first", random.Random(0).randbytes(7 << 20)):
        storage.write(name, data)
        assert (storage.read(name, 1 << 30), storage.read(name, 3)) == (data, data[:3])
        assert dict(storage.sizes("blocks/ab")) == {name: len(data)}
    storage.set_aside(name)
    assert list(storage.sizes("blocks/ab")) == [f"{name}.damaged"]
    for _ in range(2):
        storage.delete(f"{name}.damaged")
    assert not storage.sizes("blocks/ab")


def test_a_repository_is_proved_written_verified_pruned_and_read(storage, tmp_path_factory):
    repository = Repository.create(storage, "cluster", KEY, tmp_path_factory.mktemp("locks"))
    destination.prove(repository)
    assert not storage.sizes("backups")
    data = random.Random(1).randbytes(BLOCK_BYTES + 5)
    names = [add(repository, one) for one in (b"old", b"protected", data)]
    repository.set_protected(names[1], True)
    assert verify(repository) == [] and maintenance.prune(repository, 1)[0] == names[:1]
    storage.write(block_of(repository, names[1]), b"flipped")
    assert [names[1] in one for one in verify(repository)] == [True]
    storage.delete("repository.json")
    reopened = Repository(storage, KEY)
    assert reopened.read_blob(reopened.manifest(names[2]).volumes[ID].disk, 1 << 30) == data


@pytest.mark.parametrize("kind", MOUNTS)
def test_a_file_system_without_modes_gets_a_warning_unless_the_backups_are_encrypted(started, kind):
    plain, sealed = (Repository.create(started(kind) / f"modes{len(key)}", "cluster", key) for key in ("", KEY))
    assert destination.warnings(plain) == [destination.NOT_PRIVATE] * (kind != "no-chmod")
    assert destination.warnings(sealed) == []


@pytest.mark.parametrize("kind", SERVERS[:2])
def test_a_versioned_bucket_gets_a_warning_until_a_rule_expires_the_versions(started, kind):
    repository, client = (
        Repository.create(storage := bucket(started(kind)), "cluster"),
        destinations.s3_client(started(kind)),
    )
    assert destination.warnings(repository) == []
    client.put_bucket_versioning(Bucket=storage._bucket, VersioningConfiguration={"Status": "Enabled"})
    assert destination.warnings(repository) == [destination.VERSIONED]
    rule = {
        "ID": "a",
        "Status": "Enabled",
        "Filter": {"Prefix": ""},
        "NoncurrentVersionExpiration": {"NoncurrentDays": 1},
    }
    client.put_bucket_lifecycle_configuration(Bucket=storage._bucket, LifecycleConfiguration={"Rules": [rule]})
    assert destination.warnings(repository) == []


@pytest.mark.long
def test_a_url_with_the_bucket_before_the_server_is_refused_with_the_right_form(started, monkeypatch):
    import socket

    server, resolve = started("minio"), socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda _host, *more, **named: resolve("127.0.0.1", *more, **named))
    destinations.s3_client(server).create_bucket(Bucket="mine")
    with pytest.raises(Failure, match="https://SERVER/BUCKET/PREFIX"):
        destination.prove(
            Repository.create(bucket(server, server.url.replace("127.0.0.1", "mine.localhost")), "cluster")
        )


@pytest.mark.parametrize("kind", SERVERS)
def test_a_transfer_waits_out_an_outage_and_keeps_its_captures_alive(started, kind, monkeypatch):
    monkeypatch.setattr(s3_storage, "MAX_ATTEMPTS", 1)
    monkeypatch.setattr("nova0.repository.repository.WAIT_INTERVAL_S", 0.05)
    with closing(destinations.Proxy(started(kind).url)) as proxy:
        repository, waits = Repository.create(bucket(started(kind), proxy.url), "cluster"), []

        def after_an_outage(work):
            def end():
                wait_until(lambda: proxy.refused >= 2)
                proxy.is_down = False

            proxy.is_down, proxy.refused = True, 0
            threading.Thread(target=end).start()
            return work()

        blob = after_an_outage(lambda: repository.write(1, [Extent(0, 1, b"a")], None, lambda: waits.append(1)))
        assert waits and after_an_outage(lambda: repository.read_blob(blob, 1)) == b"a"
        monkeypatch.setattr(outages, "MAX_OUTAGE_S", 0)
        proxy.is_down = True
        with pytest.raises(DestinationError, match="unreachable"):
            repository.read_blob(blob, 1)


@pytest.mark.parametrize(
    ("status", "code", "message", "is_full", "is_temporary"),
    [
        (403, "AccessDenied", "Forbidden: Bucket size quota is reached, maximum total size of objects", True, False),
        (403, "AccessDenied", "Cannot upload files, storage cap exceeded. See the Caps & Alerts page", True, False),
        (400, "XMinioAdminBucketQuotaExceeded", "Bucket quota exceeded", True, False),
        (403, "AccessDenied", "Access Denied for key SECRET", False, False),
        (503, "SlowDown", "Please reduce your request rate, SECRET", False, True),
        (502, "502", "Bad Gateway", False, True),
    ],
)
def test_a_full_bucket_and_a_busy_server_are_recognized(status, code, message, is_full, is_temporary):
    storage = S3Storage("http://127.0.0.1:0", "bucket", "", S3Login(access_key="a", secret_key="b"))
    response = {"Error": {"Code": code, "Message": message}, "ResponseMetadata": {"HTTPStatusCode": status}}
    error = storage._refusal(response, is_read=False)
    assert (error.is_full, error.is_temporary) == (is_full, is_temporary) and message not in str(error)


@pytest.mark.long
def test_a_bucket_at_its_quota_is_full(started):
    repository = Repository.create(storage := bucket(started("garage")), "cluster")
    listed = started("garage").garage("bucket", "list").stdout.splitlines()
    [id] = (line.split()[0] for line in listed if re.search(rf"\b{storage._bucket}\b", line))
    started("garage").garage("bucket", "set-quotas", id, "--max-size", "1KB").check_returncode()
    with pytest.raises(DestinationError, match="the bucket is full") as error:
        add(repository, random.Random(0).randbytes(1 << 20))
    assert error.value.is_full
