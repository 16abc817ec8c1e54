"""Every S3 operation needs exactly its IAM actions on its resources when the keys of a role sign it."""

import io
import json
import re
from contextlib import closing
from types import SimpleNamespace
from urllib.parse import parse_qs, urlsplit

from nova0.controller.api.aws.s3 import dispatch
from nova0.controller.auth.aws_policy.requester import Requester, RoleSession
from nova0.controller.caller import Caller
from nova0.controller.context import RequestContext
from tests import stores

SETTINGS = {
    "abac": "BucketAbac",
    "accelerate": "AccelerateConfiguration",
    "acl": "BucketAcl",
    "analytics": "AnalyticsConfiguration",
    "cors": "BucketCORS",
    "encryption": "EncryptionConfiguration",
    "intelligent-tiering": "IntelligentTieringConfiguration",
    "inventory": "InventoryConfiguration",
    "lifecycle": "LifecycleConfiguration",
    "logging": "BucketLogging",
    "metrics": "MetricsConfiguration",
    "notification": "BucketNotification",
    "object-lock": "BucketObjectLockConfiguration",
    "ownershipControls": "BucketOwnershipControls",
    "policy": "BucketPolicy",
    "publicAccessBlock": "BucketPublicAccessBlock",
    "replication": "ReplicationConfiguration",
    "requestPayment": "BucketRequestPayment",
    "tagging": "BucketTagging",
    "versioning": "BucketVersioning",
    "website": "BucketWebsite",
}
# Each request has a method, a path and headers. It needs these actions, each on the bucket B or on a key in it.
OPERATIONS = {
    **{f"GET /B?{name}": f"Get{action}" for name, action in SETTINGS.items()},
    **{f"PUT /B?{name}": f"Put{action}" for name, action in SETTINGS.items()},
    **{f"DELETE /B?{name}": f"Put{SETTINGS[name]}" for name in SETTINGS.keys() - {"accelerate", "acl", "versioning"}},
    "DELETE /B?policy": "DeleteBucketPolicy",
    "DELETE /B?website": "DeleteBucketWebsite",
    "GET /": "ListAllMyBuckets",
    "PUT /B": "CreateBucket",
    "PUT /B x-amz-acl:public-read": "CreateBucket PutBucketAcl",
    "PUT /B x-amz-object-ownership:ObjectWriter": "CreateBucket PutBucketOwnershipControls",
    "HEAD /B": "ListBucket",
    "GET /B": "ListBucket",
    "GET /B?list-type=2": "ListBucket",
    "GET /B?versions": "ListBucketVersions",
    "GET /B?uploads": "ListBucketMultipartUploads",
    "GET /B?location": "GetBucketLocation",
    "GET /B?policyStatus": "GetBucketPolicyStatus",
    "DELETE /B": "DeleteBucket",
    "GET /v20180820/tags/arn:aws:s3:::B x-amz-account-id:1": "ListTagsForResource",
    "POST /v20180820/tags/arn:aws:s3:::B x-amz-account-id:1": "TagResource",
    "DELETE /v20180820/tags/arn:aws:s3:::B x-amz-account-id:1": "UntagResource",
    "HEAD /B/k": "GetObject/k",
    "GET /B/k": "GetObject/k",
    "GET /B/missing": "GetObject/missing ListBucket",
    "GET /B/k?versionId=null": "GetObjectVersion/k",
    "GET /B/k?attributes": "GetObject/k GetObjectAttributes/k",
    "GET /B/k?attributes&versionId=null": "GetObjectVersion/k GetObjectVersionAttributes/k",
    "PUT /B/n": "PutObject/n",
    "PUT /B/n x-amz-acl:public-read x-amz-tagging:a=b": "PutObject/n PutObjectAcl/n PutObjectTagging/n",
    "PUT /B/n x-amz-copy-source:B/k": "GetObject/k GetObjectTagging/k PutObject/n PutObjectTagging/n",
    "POST /B content-type:multipart/form-data;boundary=b": "PutObject/n",
    "POST /B/n?uploads x-amz-tagging:a=b": "PutObject/n PutObjectTagging/n",
    "PUT /B/n?uploadId=ID&partNumber=1": "PutObject/n",
    "PUT /B/n?uploadId=ID&partNumber=1 x-amz-copy-source:B/k?versionId=null": "PutObject/n GetObjectVersion/k",
    "GET /B/n?uploadId=ID": "ListMultipartUploadParts/n",
    "POST /B/n?uploadId=ID": "PutObject/n",
    "DELETE /B/n?uploadId=ID": "AbortMultipartUpload/n",
    **{
        f"{verb.upper()} /B/k?{name.lower()}{query}": f"{verb}Object{version}{name}/k"
        for name, verbs in (("Acl", "Get Put"), ("Tagging", "Get Put Delete"))
        for verb in verbs.split()
        for query, version in (("", ""), ("&versionId=null", "Version"))
    },
    "DELETE /B/n": "DeleteObject/n",
    "DELETE /B/n?versionId=null": "DeleteObjectVersion/n",
    "POST /B?delete": "DeleteObject/x DeleteObjectVersion/y",
}
FIELD = '--b\r\nContent-Disposition: form-data; name="{}"\r\n\r\nn\r\n'
BODIES = {
    "?tagging": "<Tagging/>",
    "/tags/": "<TagResourceRequest/>",
    "?delete": "<Delete><Object><Key>x</Key></Object><Object><Key>y</Key><VersionId>null</VersionId></Object></Delete>",
    "?uploadId": "<CompleteMultipartUpload><Part/></CompleteMultipartUpload>",
    "form-data": FIELD.format("key") + FIELD.format("file") + "--b--",
}


def test_the_walk_has_every_operation():
    walked = set()
    for method, target, *_ in map(str.split, OPERATIONS):
        url = urlsplit(target)
        walked.add((url.path.count("/"), method, next(iter(parse_qs(url.query, True)), "")))
    assert {(1, *one) for one in dispatch._ON_BUCKET} | {(2, *one) for one in dispatch._ON_OBJECT} <= walked


def test_each_operation_needs_its_actions_and_no_others(tmp_path, monkeypatch):
    context = RequestContext(request_id="req-1", user_id="u", project_id="p", roles=("reader", "member"))

    def send(request, grants, upload_id=""):
        """Serve a request for a role that has only these grants. Return the status and the body."""
        statements = [
            {
                "Effect": "Allow",
                "Action": f"s3:{action}",
                "Resource": "*" if action in ("*", "ListAllMyBuckets") else f"arn:aws:s3:::bucket{slash}{key}",
            }
            for action, slash, key in (one.partition("/") for one in grants)
        ]
        policies = [json.dumps({"Statement": one}) for one in statements]
        session = RoleSession(
            arn="session", role_arn="role", user_id="id", server_id="id", policies=policies, sponsors=[]
        )
        caller = Caller(context=context, services=services, aws=Requester({}, session))
        monkeypatch.setattr(dispatch, "_authenticate", lambda message, _: setattr(message, "caller", caller))
        method, target, *headers = re.sub(r"\bB\b", "bucket", request).replace("=ID", f"={upload_id}").split()
        body, statuses = next((text for part, text in BODIES.items() if part in request), "").encode(), []
        environ = {
            "REQUEST_METHOD": method,
            "PATH_INFO": urlsplit(target).path,
            "QUERY_STRING": urlsplit(target).query,
            "CONTENT_LENGTH": str(len(body)),
            "wsgi.input": io.BytesIO(body),
            "nova0.bucket": "",
            "nova0.fields": [("content-length", str(len(body))), *(one.split(":") for one in headers)],
        }
        response = dispatch.serve(services, environ, lambda status, _: statuses.append(int(status[:3])))
        text = b"".join(response).decode()
        if hasattr(response, "close"):
            response.close()
        return 403 if ">AccessDenied<" in text else statuses[0], text

    with closing(stores.open_store(tmp_path / "store.sqlite")) as store:
        services = SimpleNamespace(store=store, state_dir=tmp_path, policy=None, url=str)
        assert send("PUT /B", ["*"])[0] == send("PUT /B/k x-amz-tagging:a=b", ["*"])[0] == 200
        upload_id = re.search("<UploadId>(.*?)<", send("POST /B/n?uploads", ["*"])[1])[1]
        for request, listed in OPERATIONS.items():
            needed = set(listed.split())
            for one in needed:
                assert send(request, needed - {one}, upload_id)[0] == 403, (request, one)
            assert send(request, needed, upload_id)[0] not in (403, 405, 500), request
