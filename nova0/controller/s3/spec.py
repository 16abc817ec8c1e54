"""Declares the S3 object store."""

from nova0.controller.specs.model import (
    AwsApi,
    Catalog,
    Data,
    Events,
    Every,
    Expiry,
    Omitted,
    Owned,
    Quota,
    ServiceSpec,
)
from nova0.objects import state_files

MAX_KEY_BYTES = 1024
SPEC = ServiceSpec(
    name="s3",
    layer=80,
    loaded_for=("s3_bucket", "s3_file"),
    aws_apis=(AwsApi("s3", "api.aws.s3.dispatch", port=3333, requires="image"),),
    catalog=(Catalog("object-store-s3", "s3", is_fallback=True),),
    calls={"s3 GET": "reader", "s3 PUT": "member", "s3 DELETE": "member"},
    tables=("s3.tables",),
    quota_report="s3.quotas:report",
    quotas=(
        Quota("s3_buckets", 100, "Maximum S3 buckets per project. -1: no limit."),
        Quota("s3_objects", 1_000_000, "Maximum S3 objects per project."),
        Quota("s3_size_mb", 102_400, "Maximum total size of a project's S3 objects, in MiB."),
    ),
    periodic=(Every(3600, "s3.files:sweep"), Every(3600, "s3.expiration:run")),
    events=(Events("buckets"),),
    data=(Data(state_files.OBJECTS, "s3.file_index:ObjectIndex", "S3 object"),),
    omitted=(Omitted("S3 object", "s3_object", "data_id != ''"),),
    hooks={"carry_over_revocations": "s3.revocations:carry_over"},
    owned=(Owned("buckets", "s3_bucket", "s3.buckets:purge", quota="s3_buckets", id="name"),),
    grants="s3_bucket s3_object",
    plain="s3_file s3_upload",
    without_login={"buckets": Expiry.STOPS},
)
