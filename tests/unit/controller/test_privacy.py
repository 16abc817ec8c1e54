"""Verify that scheduler errors do not reveal a host's capacity to tenants."""

import pytest

from nova0.controller.hosts import privacy


@pytest.mark.parametrize(
    ("message", "redacted"),
    [
        ("wanted 4 vCPUs, lab1 has 2", "wanted 4 vCPUs"),
        ("`nova0 host ratios lab1 --cpu 8 --disk 1.5`", "`nova0 host ratios HOST --cpu RATIO --disk RATIO`"),
        ("wanted 9 VCPU, lab1 allows 1 to 8 in steps of 1", "wanted 9 VCPU"),
        (
            "lab1 was forced but lacks capacity: 2.5 vCPUs, 1e+06 MiB and -1 GiB are free",
            "(a host) was forced but lacks capacity",
        ),
    ],
)
def test_capacity_is_removed(message, redacted):
    assert privacy.redact(message, {"lab1"}) == redacted


@pytest.mark.parametrize(
    ("message", "redacted"),
    [
        ("lab1: the guest did not stop", "the guest did not stop"),
        ("resize failed at start: lab1: the disk is full", "resize failed at start: the disk is full"),
        ("cannot connect to lab1: timed out", "cannot connect to (a host): timed out"),
    ],
)
def test_a_host_name_that_only_prefixes_a_message_leaves_no_placeholder(message, redacted):
    assert privacy.redact(message, {"lab1"}) == redacted
