"""The errors that several parts of S3 raise."""

from nova0.controller.errors import AwsError


def denied(reason: str = "") -> AwsError:
    return AwsError("AccessDenied", f"Access Denied: {reason}." if reason else "Access Denied", 403)


def malformed(reason: str) -> AwsError:
    return AwsError("MalformedXML", f"The XML document is invalid: {reason}.")


def no_such_bucket() -> AwsError:
    return AwsError("NoSuchBucket", "The specified bucket does not exist.", 404)


def no_such_key() -> AwsError:
    return AwsError("NoSuchKey", "The specified key does not exist.", 404)


def not_implemented(feature: str) -> AwsError:
    return AwsError("NotImplemented", f"nova0 does not support {feature}.", 501)
