"""Chromium uploads to a bucket from another origin, and empties a versioned bucket in the web UI."""

import re
import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest
from playwright.sync_api import expect

from tests.aws.clouds import Account

FETCH = """([url, options]) => fetch(url, options).then((response) => response.headers.get("ETag"), () => "blocked")"""


@pytest.fixture
def tab(visit):
    return visit("demo")


@pytest.fixture
def s3(tab):
    tab.go("keys")
    tab.click("Create an access key")
    shown = dict(re.findall(r"export AWS_(\w+)='?([^'\n]+)", tab.dialog.locator("pre").inner_text()))
    tab.click("Cancel", tab.dialog)
    account = Account(shown["ENDPOINT_URL"], shown["ACCESS_KEY_ID"], shown["SECRET_ACCESS_KEY"], None)
    return account.client("s3", signature_version="s3v4")


@pytest.fixture
def origin(tmp_path):
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=tmp_path)) as site:
        threading.Thread(target=site.serve_forever).start()
        yield f"http://127.0.0.1:{site.server_port}"
        site.shutdown()


def test_a_page_of_another_origin_uploads_with_a_presigned_url_and_with_a_form(cloud, tab, s3, origin):
    s3.create_bucket(Bucket="uploads")
    page = tab.context.new_page()
    page.goto(origin)
    url = s3.generate_presigned_url("put_object", {"Bucket": "uploads", "Key": "put", "ContentType": "image/png"})
    request = [url, {"method": "PUT", "body": "hello", "headers": {"Content-Type": "image/png"}}]
    assert (page.evaluate(FETCH, request), s3.list_objects_v2(Bucket="uploads")["KeyCount"]) == ("blocked", 0)
    rule = {"AllowedOrigins": [origin], "AllowedMethods": ["GET", "PUT", "POST"], "AllowedHeaders": ["*"]}
    s3.put_bucket_cors(Bucket="uploads", CORSConfiguration={"CORSRules": [rule | {"ExposeHeaders": ["ETag"]}]})
    etag, stored = page.evaluate(FETCH, request), s3.get_object(Bucket="uploads", Key="put")
    assert (stored["ETag"], stored["Body"].read()) == (etag, b"hello")
    assert page.evaluate(FETCH, [f"{cloud.url}/identity/v3", {}]) == "blocked"

    def fill(key, **fields):
        form = s3.generate_presigned_post("uploads", key, fields, [{name: value} for name, value in fields.items()])
        hidden = "".join(f'<input type="hidden" name="{name}" value="{text}">' for name, text in form["fields"].items())
        page.set_content(
            f'<form action="{form["url"]}" method="post" enctype="multipart/form-data">{hidden}'
            '<input type="file" name="file"><input type="submit" name="send"></form>'
        )
        page.set_input_files("[type=file]", {"name": "é a.bin", "mimeType": "image/png", "buffer": data})

    data = bytes(range(256)) * 4096
    fill("script/${filename}")
    send = "async (form) => (await fetch(form.action, {method: 'POST', body: new FormData(form)})).status"
    assert page.locator("form").evaluate(send) == 204
    fill("form/${filename}", success_action_redirect=f"{origin}/")
    page.click("[type=submit]")
    page.wait_for_url(re.compile(r"\?bucket=uploads&key=form"))
    for directory in ("script", "form"):
        assert s3.get_object(Bucket="uploads", Key=f"{directory}/é a.bin")["Body"].read() == data
    page.close()


def test_a_versioned_bucket_is_emptied_and_deleted(tab, s3):
    s3.create_bucket(Bucket="history")
    s3.put_bucket_versioning(Bucket="history", VersioningConfiguration={"Status": "Enabled"})
    for body in (b"first", b"second"):
        s3.put_object(Bucket="history", Key="notes", Body=body)
    tab.go("buckets/history")
    tab.do("Delete")
    expect(tab.main).to_contain_text("No objects")
    assert len(s3.list_object_versions(Bucket="history")["Versions"]) == 2
    tab.go("buckets")
    row = tab.row("history Versioned")
    tab.click("Delete", row)
    tab.answer()
    expect(tab.dialog).to_contain_text("Delete all versions")
    tab.click("Cancel", tab.dialog)
    tab.do("Empty", within=row)
    expect(row).not_to_contain_text("Empty")
    tab.do("Delete", within=row)
    expect(row).to_have_count(0)
