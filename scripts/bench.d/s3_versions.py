"""Compare the time for one page of a listing in buckets with 10,000 and 100,000 versions, in alternating rounds.

The versions are written directly to the index, because a listing reads no data files. The goal is that the larger
bucket takes at most twice as long.
"""

from __future__ import annotations

import argparse
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import requests
from reports import measured, save_report

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from nova0.controller.db.backends import factory
from nova0.controller.s3 import versions
from nova0.controller.s3.tables import BucketRow, ObjectRow
from tests.aws import clouds

SIZES, ROUNDS, BATCH, MAX_RATIO = (10_000, 100_000), 21, 1000, 2.0
# Each function returns the key of the nth version, and whether that version is a delete marker.
SHAPES: dict[str, Callable[[int], tuple[str, bool]]] = {
    "many keys": lambda number: (f"{number // 2:06}", False),
    "one key": lambda number: ("key", False),
    "deleted keys": lambda number: (f"{number // 2:06}", bool(number % 2)),
}


def fill(cloud: clouds.AwsCloud, account: clouds.Account, shape: str, count: int) -> ObjectRow:
    """Create a bucket with so many versions, and return the one in the middle."""
    bucket, rows = account.bucket(), []
    account.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for key, is_marker in map(SHAPES[shape], range(count)):
        id = "" if is_marker else "0" * 32
        rows.append(ObjectRow(bucket=bucket, key=key, data_id=id, size=0, etag=id))
    location = cloud.machine.environment.get("NOVA0_STORE") or cloud.machine.state / "store.sqlite"
    with closing(factory.connect(location, write=True)) as connection:
        for start in range(0, count, BATCH):
            with connection.alone():
                edit = versions.Edit(BucketRow.known("name", bucket))
                for row in rows[start : start + BATCH]:
                    edit.add(row)
                edit.finish()
    return rows[count // 2]


def urls(account: clouds.Account, middle: ObjectRow) -> dict[str, str]:
    sign, where = account.client("s3", signature_version="s3v4").generate_presigned_url, {"Bucket": middle.bucket}
    markers = {"KeyMarker": middle.key, "VersionIdMarker": middle.version_id}
    return {
        "first page of versions": sign("list_object_versions", where),
        "middle page of versions": sign("list_object_versions", where | markers),
        "first page of objects": sign("list_objects_v2", where),
    }


def milliseconds(url: str) -> float:
    start = time.perf_counter()
    requests.get(url, timeout=60).raise_for_status()
    return (time.perf_counter() - start) * 1000


def main() -> None:
    argparse.ArgumentParser(prog="scripts/bench s3_versions", description=__doc__).parse_args()
    lines = [f"{measured()}, as medians of {ROUNDS} alternating rounds.", ""]
    lines += [f"| Listing | {SIZES[0]:,} versions | {SIZES[1]:,} versions | Ratio | Goal |", "|---|---|---|---|---|"]
    with tempfile.TemporaryDirectory() as directory, clouds.running(Path(directory)) as cloud:
        account = cloud.account()
        for shape in SHAPES:
            both = [urls(account, fill(cloud, account, shape, count)) for count in SIZES]
            for name in both[0]:
                rounds = [[milliseconds(one[name]) for one in both] for _ in range(ROUNDS)]
                small, large = map(statistics.median, zip(*rounds, strict=True))
                goal = "met" if large <= MAX_RATIO * small else "missed"
                lines.append(f"| {shape}, {name} | {small:.1f} ms | {large:.1f} ms | {large / small:.2f} | {goal} |")
    print(text := "\n".join(lines))
    save_report("s3_versions", text)


if __name__ == "__main__":
    main()
