"""Verifies the form of the IDs that RunInstances returns."""

import re

import pytest


@pytest.mark.covers("S223")
def test_a_launch_returns_one_reservation_and_an_id_for_each_instance(account):
    image = account.ec2.describe_images(Filters=[{"Name": "name", "Values": ["tiny"]}])["Images"][0]["ImageId"]
    reservation = account.ec2.run_instances(ImageId=image, MinCount=2, MaxCount=2)
    ids = {one["InstanceId"] for one in reservation["Instances"]}
    assert re.fullmatch("r-[0-9a-z]+", reservation["ReservationId"])
    assert len(ids) == 2 and all(re.fullmatch("i-[0-9a-f]+", id) for id in ids)
    [listed] = account.ec2.describe_instances(InstanceIds=[*ids])["Reservations"]
    assert listed["ReservationId"] == reservation["ReservationId"]
