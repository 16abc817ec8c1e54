"""The condition keys that S3 requests supply. A policy that uses another key of S3 is refused."""

# A request that writes supplies each of these headers as the key "s3:HEADER".
HEADERS = (
    "x-amz-acl",
    "x-amz-metadata-directive",
    "x-amz-object-ownership",
    "x-amz-server-side-encryption",
    "x-amz-storage-class",
)
# These keys are always absent, because a request with such a header is refused.
_REFUSED_HEADERS = (
    *(f"x-amz-grant-{name}" for name in ("full-control", "read", "read-acp", "write", "write-acp")),
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-website-redirect-location",
)
_OTHERS = (
    *("delimiter", "max-keys", "prefix", "locationconstraint", "resourceaccount", "versionid", "x-amz-copy-source"),
    *("existingobjecttag/", "requestobjecttag/", "requestobjecttagkeys"),
)
# The names are in lowercase. One that ends in a slash is followed by a tag's key.
KEYS = frozenset(f"s3:{name}" for name in (*HEADERS, *_REFUSED_HEADERS, *_OTHERS))
