"""Forms and presigned URLs that the temporary keys of an instance have signed."""

import requests
import test_instance_profiles as profiles

from tests.aws.test_s3_uploads import code_of, submit

account, launch, relay = profiles.account, profiles.launch, profiles.relay


def test_a_form_needs_its_session_token_and_obeys_the_role(cloud, account, launch):
    bucket = account.bucket()
    guest = launch(account.profile({"Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{bucket}/in/*"}))
    s3 = guest.client("s3", cloud.url)
    form = s3.generate_presigned_post(bucket, "${filename}")
    assert submit(form, b"data", {"key": "in/a"}).status_code == 204
    assert code_of(submit(form, b"data", {"key": "out/a"})) == "AccessDenied"
    assert code_of(submit(form, b"data", {"key": "in/b", "x-amz-security-token": None})) == "InvalidAccessKeyId"

    rules = [{"AllowedOrigins": ["*"], "AllowedMethods": ["PUT"]}]
    account.s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": rules})
    url = s3.generate_presigned_url("put_object", {"Bucket": bucket, "Key": "in/c"})
    assert requests.put(url, b"data", timeout=60).ok
    preflight = {"Origin": "http://app.example", "Access-Control-Request-Method": "PUT"}
    for target, status in (url, 200), (url.replace(cloud.url, guest.url), 403):
        assert requests.options(target, headers=preflight, timeout=60).status_code == status
