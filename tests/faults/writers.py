"""Clients that upload, overwrite and delete until their controller dies, and then verify its promoted standby."""

import random
import time
from contextlib import suppress
from itertools import count

import gevent
from botocore.exceptions import BotoCoreError, ClientError

from nova0.cli.failure import Failure
from tests.aws.clouds import Account
from tests.faults.lab import download, upload
from tests.waiting import wait_until


class Writer:
    """Makes one change after another. `history` has each state with the time at which it was acknowledged."""

    def __init__(self, seed):
        self.random, self.history = random.Random(seed), [(0.0, {})]

    def run(self, pause_s):
        with suppress(BotoCoreError, ClientError, Failure):
            for number in count():
                state = dict(self.history[-1][1])
                self.history.append((float("inf"), state))  # The change in progress may be committed, too.
                self.change(state, number)
                self.history[-1] = time.monotonic(), state
                gevent.sleep(self.random.uniform(0, pause_s))

    def verify(self, not_before):
        """Verify that the cloud is in a state that it once had, and has every change up to `not_before`."""
        found = self.read()
        oldest = max(index for index, (moment, _) in enumerate(self.history) if moment <= not_before)
        is_known = found in [state for _, state in self.history[oldest:]]
        assert is_known, f"{sorted(found)} is none of the states {oldest} to {len(self.history) - 1}"


class Objects(Writer):
    def __init__(self, seed, account, keys):
        super().__init__(seed)
        self.s3, self.bucket, self.keys = account.s3, account.bucket(), keys

    def change(self, state, number):
        target = {"Bucket": self.bucket, "Key": (key := f"key{self.random.randrange(self.keys)}")}
        data, choice = self.random.randbytes(self.random.randrange(1, 100_000)), self.random.random()
        if choice < 0.2 and key in state:
            del state[key]
            self.s3.delete_object(**target)
            return
        state[key] = data
        if choice < 0.8:
            self.s3.put_object(**target, Body=data, **({"ServerSideEncryption": "AES256"} if number % 2 else {}))
            return
        target["UploadId"] = self.s3.create_multipart_upload(**target)["UploadId"]
        etag = self.s3.upload_part(**target, PartNumber=1, Body=data)["ETag"]
        self.s3.complete_multipart_upload(**target, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})

    def read(self):
        keys = [one["Key"] for one in self.s3.list_objects_v2(Bucket=self.bucket).get("Contents", [])]
        return {key: self.s3.get_object(Bucket=self.bucket, Key=key)["Body"].read() for key in keys}


class Images(Writer):
    def __init__(self, seed, cloud):
        super().__init__(seed)
        self.cloud, self.ids = cloud, {}

    def change(self, state, number):
        if len(state) > 2:
            del state[name := self.random.choice(sorted(state))]
            self.cloud.ask("DELETE", "image", f"/images/{self.ids[name]}")
        else:
            state[name := f"written{number}"] = b"data" + self.random.randbytes(300_000)
            self.ids[name] = upload(self.cloud, name, state[name])

    def read(self):
        images = self.cloud.get("image", "/images", status="active", limit=1000)["images"]
        found = {one["name"]: download(self.cloud, one["id"]) for one in images}
        return {name: data for name, data in found.items() if name.startswith("written")}


def copied_until(standby):
    """Return the time up to which the standby claims to have every change."""
    asked_at = time.monotonic()
    return asked_at - standby.ask("replica.status", "host")["age_s"]


def promote_under_load(controller, standby, seed, kill, pause_s=0.0):
    """Verify that the standby is the cloud at one instant. `kill` returns when it has noticed the controller's loss."""
    keys, cloud = controller.json("aws", "env"), controller.cloud()
    url = f"http://127.0.0.1:{controller.port}"
    account = Account(url, keys["AWS_ACCESS_KEY_ID"], keys["AWS_SECRET_ACCESS_KEY"], cloud)
    # The first writer replaces its only object much faster than a copy is made.
    writers = [Objects(seed, account, keys=1), Objects(seed + 100, account, keys=40), Images(seed, cloud)]
    running = [gevent.spawn(one.run, pause_s) for one in writers]
    try:
        wait_until(lambda: all(len(one.history) > 5 for one in writers), "all writers are at work")
        began = time.monotonic()
        wait_until(lambda: copied_until(standby) > began, "the copy advances under load", interval_s=0.2)
        gevent.sleep(random.Random(seed).uniform(0, 3))  # This selects the moment of the kill.
        assert not any(one.dead for one in running)
        kill()
        gevent.joinall(running, raise_error=True)
    finally:
        gevent.killall(running)
    claimed = copied_until(standby)
    output = standby.run("standby", "promote", "--yes").stdout
    for one in writers:
        one.verify(claimed)
    assert "is missing" not in output
