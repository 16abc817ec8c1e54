"""The fuzz targets for the parsers of the S3 and EC2 APIs. `scripts/fuzz` drives them, and nothing opens a socket.

A target's `seeds()` yields valid inputs, and `run(data)` checks one input. Any exception that the API would report as
an internal error is a finding.
"""

import base64
import hashlib
import io
import random
import re
import zlib
from contextlib import suppress
from itertools import islice
from types import SimpleNamespace
from unittest import mock
from urllib.parse import unquote_to_bytes, urlsplit
from xml.etree import ElementTree

from botocore import auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from nova0.controller.api.aws import shapes, signing
from nova0.controller.api.aws.message import Message, decode_form
from nova0.controller.api.aws.s3 import body, dispatch, documents, form_data, settings
from nova0.controller.api.http import bodies, http_head
from nova0.controller.ec2 import execution
from nova0.controller.errors import AwsError
from nova0.controller.identity import signatures, signers
from nova0.controller.s3 import configuration
from nova0.controller.s3.settings import Settings
from nova0.controller.s3.tables import BucketRow

REPEAT = b"\xfe"  # UTF-8 never contains this byte.
_REPEATED = re.compile(rb"\xfe(.)([^\xfe]*)\xfe", re.DOTALL)


def expanded(data, max_bytes):
    """Return the input with each REPEAT EXPONENT TEXT REPEAT replaced by many copies of TEXT, where # counts them.

    A short input can thus describe a request that is as large as the API allows.
    """
    budget = max(0, max_bytes - len(data))

    def copies(found):
        nonlocal budget
        count = min(2 ** (found[1][0] % 18), budget // (len(found[2]) + 5 * found[2].count(b"#") + 1))
        if b"#" in found[2]:
            text = b"".join([found[2].replace(b"#", b"%d" % number) for number in range(count)])
        else:
            text = found[2] * count
        budget -= len(text)
        return text

    return _REPEATED.sub(copies, data)


def mutate(data, size, seed, plain):
    """Apply libFuzzer's own changes, and sometimes mark a part of the input for repetition."""
    chance = random.Random(seed)
    if chance.random() < 0.98 or not data:
        return plain(data, size)
    start = chance.randrange(len(data))
    stop = start + chance.randrange(1, 24)
    return b"".join((data[:start], REPEAT, bytes([chance.randrange(18)]), data[start:stop], REPEAT, data[stop:]))[:size]


def message_of(fields, **environ):
    return Message(None, {"REQUEST_METHOD": "PUT", "nova0.request_id": "req-1", "nova0.fields": fields} | environ)


class S3Xml:
    """The XML body of an S3 request gets MalformedXML, or the tree that ElementTree reads from it."""

    ROOTS = ("Delete", "Tagging", "AccessControlPolicy", "CompleteMultipartUpload")
    ROOTS += tuple(one.root for one in settings.STORED.values())
    BUCKET = BucketRow(project_id="project", settings=Settings(acl="public-read"))

    def seeds(self):
        yield documents.acl(self.BUCKET).body
        rule = {"Status": "Enabled", "Filter": {"And": {"Prefix": "a", "ObjectSizeLessThan": 5}}}
        rule |= {"Expiration": {"Date": "2030-01-01T00:00:00Z"}, "NoncurrentVersionExpiration": {"NoncurrentDays": 1}}
        yield documents.document("LifecycleConfiguration", {"Rule": rule}).body
        yield documents.document("CORSConfiguration", {"CORSRule": {"AllowedMethod": "GET", "AllowedOrigin": "*"}}).body
        yield documents.document("Tagging", {"TagSet": documents.tag_set({"a": "é&", "b": ""})}).body
        yield documents.document("CompleteMultipartUpload", {"Part": [{"PartNumber": 1, "ETag": '"e"'}] * 2}).body
        yield b"<Delete><!-- c --><?p i?><Object><Key><![CDATA[<]]>&#65;</Key></Object></Delete>"
        yield b'<!DOCTYPE Delete [<!ENTITY e "text">]><Delete>&e;</Delete>'
        yield b'<Delete xmlns="\xfe\x0cu\xfe">\xfe\x08<a#/>\xfe</Delete>'
        yield b'<Delete\xfe\x04 a#=""\xfe>\xfe\x03<a>\xfe\xfe\x03</a>\xfe</Delete>'

    def run(self, data):
        data = expanded(data, body.MAX_DOCUMENT_BYTES)
        try:
            tree = documents.parse(data, next((one for one in self.ROOTS if one.encode() in data[:200]), "Delete"))
        except AwsError as error:
            assert error.kind == "MalformedXML"
            return
        for read in (documents.read_tags, lambda tree: documents.canned_acl(tree, self.BUCKET, None)):
            with suppress(AwsError):
                read(tree)
        for kind in (one for one in settings.STORED.values() if one.root == tree.tag):
            with suppress(AwsError):
                configuration.check(self.BUCKET, Settings(**{kind.field: documents.convert(tree, kind.shape)}))
        if len(data) < 4096:
            with suppress(ElementTree.ParseError):  # It also refuses prefixes that were not declared.
                expected = ElementTree.fromstring(data.decode("utf-8-sig"))
                assert [(one.tag, one.text) for one in tree.iter()] == [
                    (one.tag.rpartition("}")[2], one.text) for one in expected.iter()
                ]


class S3Form:
    """A form is refused or has the same fields and file, however its body is split into pieces."""

    def seeds(self):
        part = b'--b\r\nContent-Disposition: form-data; name="%b"; filename="a"\r\n\r\n%b\r\n'
        yield part % (b"key", b"k") + part % (b"file", b"\r\n--c\r\n-") + part % (b"submit", b"") + b"--b--\r\n"

    def run(self, data):
        def read(size):
            pieces = (data[start : start + size] for start in range(0, len(data), size))
            with suppress(AwsError):
                form = form_data.Form("multipart/form-data; boundary=b", pieces)
                return form.fields, form.filename, b"".join(form.file())

        data = expanded(data, 2 * form_data.MAX_FIELD_BYTES)
        assert read(3) == read(1 << 20)


class AwsChunked:
    """An aws-chunked body has its declared length or is refused, and a signed one has only the signed data."""

    HASHES = (
        "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
        f"STREAMING-{signing.V4}-PAYLOAD",
        f"STREAMING-{signing.V4}-PAYLOAD-TRAILER",
    )
    FIRST = signing.Signature("0" * 64, "secret", "20260101T000000Z", "20260101/us-east-1/s3/aws4_request", [])
    CHUNKS = (b"hello ", b"wor\r\nld", b"")

    def seeds(self):
        """The first byte selects the payload hash, and the second is the decoded length."""
        content = b"".join(self.CHUNKS)
        trailer = b"x-amz-checksum-crc32:" + base64.b64encode(zlib.crc32(content).to_bytes(4))
        unsigned, signed, signature = b"", b"", self.FIRST
        for chunk in self.CHUNKS:
            signature = signature.following("PAYLOAD", *(hashlib.sha256(one).hexdigest() for one in (b"", chunk)))
            rest = b"\r\n" + (chunk and chunk + b"\r\n")
            unsigned += b"%x%b" % (len(chunk), rest)
            signed += b"%x;chunk-signature=%b%b" % (len(chunk), signature.value.encode(), rest)
        last = signature.following("TRAILER", hashlib.sha256(trailer + b"\n").hexdigest()).value.encode()
        yield bytes([0, len(content)]) + unsigned + trailer + b"\r\n\r\n"
        yield bytes([1, len(content)]) + signed + b"\r\n"
        yield bytes([2, len(content)]) + signed + trailer + b"\r\nx-amz-trailer-signature:" + last + b"\r\n\r\n"
        yield bytes([0, 128]) + b"\xfe\x071\r\nx\r\n\xfe0\r\n\r\n"

    def run(self, data):
        mode, length = data[:2].ljust(2, b"\0")
        framed, mode = expanded(data[2:], 8 * body.MAX_LINE_BYTES), mode % len(self.HASHES)
        headers = {"x-amz-content-sha256": self.HASHES[mode], "x-amz-decoded-content-length": str(length)}
        environ = {"wsgi.input": io.BytesIO(framed), "CONTENT_LENGTH": str(len(framed))}
        try:
            content = b"".join(body.Body(environ, headers, self.FIRST).content().pieces)
        except AwsError:
            return None
        assert len(content) == length
        assert mode == 0 or content == b"".join(self.CHUNKS)
        return content


class Signatures:
    """A request with any signature of version 2 or 4 is refused, unless it is one that was really signed."""

    CREDENTIALS = Credentials("access", "secret")
    SIGNER = signers.Signer("secret", SimpleNamespace())

    def seeds(self):
        for signer in (
            auth.S3SigV4Auth(self.CREDENTIALS, "s3", "us-east-1"),
            auth.S3SigV4QueryAuth(self.CREDENTIALS, "s3", "us-east-1", expires=signing.MAX_EXPIRES_S),
            auth.HmacV1Auth(self.CREDENTIALS),
            auth.HmacV1QueryAuth(self.CREDENTIALS, expires=signing.MAX_EXPIRES_S),
            auth.SigV2Auth(self.CREDENTIALS),
        ):
            request = AWSRequest("GET", "http://localhost/bucket/key", headers={"x-amz-meta-a": "b"})
            request.params = {"Action": "DescribeVpcs"} if isinstance(signer, auth.SigV2Auth) else {}
            signer.add_auth(request)
            url = urlsplit(request.prepare().url)
            lines = [f"GET {url.path}?{url.query} HTTP/1.1", "Host: localhost"]
            yield "\r\n".join(
                [*lines, *(f"{name}: {value}" for name, value in request.headers.items()), "", ""]
            ).encode()

    def run(self, data):
        source = io.BytesIO(expanded(data, 64 << 10))
        try:
            head = http_head.read_head(source.readline().decode("latin-1"), source)
        except (http_head.BadRequest, OSError):
            return False
        path, accepted = unquote_to_bytes(head.path.encode("latin-1")).decode("latin-1"), []
        message = message_of(head.fields, REQUEST_METHOD=head.method, PATH_INFO=path, QUERY_STRING=head.query)
        message.authenticated = lambda identity, session: accepted.append(identity)
        with (
            mock.patch.object(signers, "find", lambda _, access: self.SIGNER if access == "access" else None),
            mock.patch.object(signatures, "FRESH_S", 10**9),  # A saved input must work the same on a later day.
            suppress(AwsError),
        ):
            if "SignatureVersion" in (fields := dict(message.query)):
                signing.verify_query_v2(message, fields)
            else:
                dispatch._authenticate(message, "")
        assert not accepted or (head.method, path) == ("GET", "/bucket/key")
        return bool(accepted)


class Ec2Query:
    """The parameters of an EC2 request become the arguments of its action, or get an error that names them."""

    ITEMS = {"i-1": {"Name": "web", "Size": 1, "Tags": [{"Key": "a", "Value": "b"}]}, "i-2": {"Name": "db"}}

    def seeds(self):
        """Yield requests for each action, which together name its parameters."""
        yield b"Action=DescribeVpcs&Filter.1.Name=tag:a&Filter.1.Value.1=*b%3F%5C*&MaxResults=5&NextToken=aS0x"
        yield b"Action=DescribeVpcs&Filter.1.Name=name\xfe\x05&Filter.1.Value.#=*a?\xfe"
        for name in execution.ACTIONS:
            fields = list(islice(self._fields(shapes._MODEL["actions"][name][0], ""), 200))
            for start in range(0, len(fields), 20):
                yield "&".join([f"Action={name}", *fields[start : start + 20]]).encode()

    def _fields(self, shape, path):
        if isinstance(shape, list):
            yield from self._fields(shape[1], f"{path}.1")
        elif shape in shapes._INPUTS:
            for name, (_, inner) in shapes._INPUTS[shape].items():
                yield from self._fields(inner, f"{path}.{name}")
        else:
            yield f"{path[1:]}={dict(boolean='false', integer='0', long='0', blob='YQ==').get(shape, 'a')}"

    def run(self, data):
        with suppress(AwsError):
            fields = dict(decode_form(expanded(data, bodies.PUBLIC_MOST_BYTES).decode(errors="replace")))
            action = execution.find(fields.pop("Action", ""))
            arguments = action.arguments(shapes.parse(action.name, fields))
            assert set(action.required) <= arguments.keys() <= {one.name for one in action.parameters.values()}
            if "query" in arguments:
                assert len(arguments["query"].page("Items", self.ITEMS, "name size")["Items"]) <= len(self.ITEMS)


TARGETS = {
    "s3-xml": S3Xml,
    "s3-form": S3Form,
    "aws-chunked": AwsChunked,
    "signatures": Signatures,
    "ec2-query": Ec2Query,
}
