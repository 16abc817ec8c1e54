"""Lifecycle expiration, listings and the migration of S3's index, on a database without a controller."""

import time
from contextlib import closing
from types import SimpleNamespace

import msgspec
import pytest

from nova0.controller.caller import Caller
from nova0.controller.context import RequestContext
from nova0.controller.db.backends import factory
from nova0.controller.db.migrations import runner
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.s3 import access, buckets, configuration, expiration, files, listing, objects, uploads, versions
from nova0.controller.s3.settings import Lifecycle, Settings, Versioning
from nova0.controller.s3.tables import Attributes, BucketRow, ObjectRow, UploadRow
from nova0.controller.upkeep import Upkeep
from tests import stores

pytestmark = pytest.mark.postgresql


class Bucket:
    def __init__(self, store, directory, monkeypatch):
        self.store, self.directory, self.monkeypatch = store, directory, monkeypatch
        context = RequestContext(request_id="req-1", user_id="u", project_id="p", roles=("reader", "member"))
        self.caller = Caller(context=context, services=SimpleNamespace(store=store, state_dir=directory, policy=None))
        buckets.create(self.caller, "bucket", region="", settings=Settings(), tags={})

    def keep_versions(self):
        configuration.change(self.caller, "bucket", "PutBucketVersioning", versioning=Versioning("Enabled"))

    def set_rules(self, *rules):
        rules = [{"ID": str(number), "Status": "Enabled"} | one for number, one in enumerate(rules)]
        lifecycle = msgspec.convert({"Rule": rules}, Lifecycle)
        configuration.change(self.caller, "bucket", "PutLifecycleConfiguration", lifecycle=lifecycle)

    def put(self, key, size=1, **tags):
        objects.put(self.caller, "bucket", key, files.Content(pieces=[bytes(size)], length=size), Attributes(tags=tags))

    def rows(self):
        return listing.version_page(self.caller, "bucket", listing.Query(), "").objects

    def after(self, days, *, is_clock_wrong=False):
        """Run the periodic tasks on a later day, verify the usage, and return the key and size of each version."""
        moment = time.time() + days * 86_400
        self.monkeypatch.setattr(expiration, "now", lambda: moment)
        self.store.write(lambda: FactRow.put(name="ageing_clock", value=time.time() if is_clock_wrong else moment))
        Upkeep(self.store, self.directory).once()
        [bucket], rows = buckets.owned(self.caller), self.rows()
        on_disk = sum(path.stat().st_size for path in self.directory.glob("objects/*/*"))
        assert (bucket.objects, bucket.size) == (len(rows), on_disk)
        return [(row.key, None if row.is_marker else row.size) for row in rows]


@pytest.fixture
def bucket(tmp_path, monkeypatch):
    monkeypatch.setattr(expiration, "BATCH", 2)
    with closing(stores.open_store(tmp_path / "store.sqlite")) as store:
        yield Bucket(store, tmp_path, monkeypatch)


def test_only_objects_that_are_old_and_match_the_whole_filter_expire(bucket):
    wanted = {"Prefix": "b", "Tag": [{"Key": "t", "Value": "1"}], "ObjectSizeGreaterThan": 1, "ObjectSizeLessThan": 3}
    bucket.set_rules(
        {"Filter": {"And": wanted}, "Expiration": {"Days": 2}}, {"Status": "Disabled", "Expiration": {"Days": 1}}
    )
    for key, size, tag in ("a", 2, "1"), ("b", 2, "1"), ("b1", 1, "1"), ("b2", 3, "1"), ("b3", 2, "2"), ("b4", 2, "1"):
        bucket.put(key, size, t=tag)
    assert len(bucket.after(1.9)) == len(bucket.after(365, is_clock_wrong=True)) == 6
    assert [key for key, _ in bucket.after(3)] == ["a", "b1", "b2", "b3"]
    bucket.set_rules({"Prefix": "b", "Expiration": {"Date": "2020-01-01T00:00:00Z"}})
    assert bucket.after(0) == [("a", 2)]


def test_versions_expire_in_stages_and_a_marker_goes_last(bucket):
    bucket.keep_versions()
    for size in range(1, 6):
        bucket.put("k", size)
    bucket.set_rules({"NoncurrentVersionExpiration": {"NoncurrentDays": 1, "NewerNoncurrentVersions": 2}})
    assert len(bucket.after(0.9)) == 5
    assert bucket.after(2) == [("k", 5), ("k", 4), ("k", 3)]
    bucket.set_rules({"Expiration": {"Days": 1}}, markers := {"Expiration": {"ExpiredObjectDeleteMarker": True}})
    assert bucket.after(2) == bucket.after(9) == [("k", None), ("k", 5), ("k", 4), ("k", 3)]
    bucket.set_rules({"NoncurrentVersionExpiration": {"NoncurrentDays": 1}})
    assert bucket.after(2) == bucket.after(9) == [("k", None)]
    bucket.set_rules(markers)
    assert bucket.after(0) == []


def test_an_object_that_changes_after_the_scan_is_kept(bucket, monkeypatch):
    bucket.put("k", old="yes")
    bucket.set_rules({"Filter": {"Tag": [{"Key": "old", "Value": "yes"}]}, "Expiration": {"Days": 1}})
    stale = bucket.rows()
    bucket.put("k", 2)
    monkeypatch.setattr(expiration, "_scan", lambda *_: (stale, None))
    assert bucket.after(2) == [("k", 2)]


def test_old_uploads_are_aborted_and_large_objects_change_their_class(bucket):
    for key, size in ("large", 128 << 10), ("small", 1):
        bucket.put(key, size)
        target = uploads.Target("bucket", key, uploads.create(bucket.caller, "bucket", key, Attributes(), {}).id)
        uploads.put_part(bucket.caller, target, 1, files.Content(pieces=[b"part"], length=4), "")
    bucket.set_rules(
        {"Prefix": "l", "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 3}},
        {"Transition": [{"Days": 3, "StorageClass": "GLACIER_IR"}, {"Days": 1, "StorageClass": "STANDARD_IA"}]},
    )
    for days, storage_class, unfinished in (2, "STANDARD_IA", ["large", "small"]), (4, "GLACIER_IR", ["small"]):
        bucket.after(days)
        assert [row.attributes.storage_class for row in bucket.rows()] == [storage_class, "STANDARD"]
        assert [one.key for one in uploads.unfinished(bucket.caller, "bucket")[1]] == unfinished


def test_pages_of_versions_cross_batches_and_common_prefixes_while_the_clock_stands_still(bucket):
    def fill():
        edit = versions.Edit(BucketRow.known("name", "bucket"))
        for key, size in ((key, size) for size in range(60) for key in ("a", "b/1", "b/2", "c")):
            edit.add(ObjectRow(bucket="bucket", key=key, data_id="d", size=size, etag="e", modified_at=1.0))

    bucket.keep_versions()
    bucket.store.write(fill)
    for limit in (7, 60, 61, 1000):
        marker, version, rows, prefixes = "", "", [], []
        while marker is not None:
            page = listing.version_page(bucket.caller, "bucket", listing.Query("", "/", marker, limit), version)
            rows, prefixes = rows + [(row.key, row.size) for row in page.objects], prefixes + page.prefixes
            marker, version = page.next_marker, page.next_version
        assert (rows, prefixes) == ([(key, size) for key in "ac" for size in reversed(range(60))], ["b/"])


def test_a_listing_ends_before_the_next_bucket(bucket):
    bucket.put("k")
    buckets.create(bucket.caller, "before", region="", settings=Settings(), tags={})
    pages = [listing.page(bucket.caller, name, listing.Query()) for name in ("before", "bucket")]
    assert [len(page.objects) for page in pages] == [0, 1]


def test_many_deletions_are_spread_over_transactions(bucket, monkeypatch):
    bucket.keep_versions()
    monkeypatch.setattr(access, "TIME_SLICE_S", 0)
    counts = []
    monkeypatch.setattr(files, "remove", lambda *_: counts.append(len(bucket.rows())))
    markers = objects.delete_many(bucket.caller, "bucket", [objects.Deletion(key) for key in "cab"])
    buckets.empty(bucket.caller, "bucket")
    assert ([one.key for one in markers], counts) == (list("cab"), [1, 2, 3, 2, 1, 0])


def test_the_migration_keeps_objects_and_their_acls(tmp_path, monkeypatch):
    where, steps = stores.location(tmp_path / "old.sqlite", template="template1"), runner.numbered()
    public, tagged = '{"public":true}', r'{"tags":{"a":"\"public\":true"}}'
    with monkeypatch.context() as patch:
        patch.setattr(runner, "numbered", lambda: [one for one in steps if one[0] < 47])
        factory.open_store(where).close()
    for name, attributes in ("open", public), ("shut", tagged):
        stores.sql(where, "INSERT INTO s3_bucket VALUES (?, 'p', '', ?, '{}', 1, 3, 1)", name, name == "open")
        stores.sql(where, "INSERT INTO s3_object VALUES (?, 'k', 'd', 3, 'e', 'c', ?, 5)", name, attributes)
        stores.sql(where, "INSERT INTO s3_upload VALUES (?, ?, 'k', ?, 1)", name, name, attributes)

    def check():
        for name, wanted in ("open", Attributes(acl="public-read")), ("shut", Attributes(tags={"a": '"public":true'})):
            row = versions.current(name, "k")
            assert BucketRow.known("name", name).settings == Settings(acl=wanted.acl)
            assert row.attributes == UploadRow.known("id", name).attributes == wanted
            assert (row.version_id, row.is_latest, row.modified_at) == ("null", True, 5)
            assert (row.data_id, row.size, row.etag, row.checksum) == ("d", 3, "e", "c")

    with closing(factory.open_store(where)) as store:
        store.read(check)
