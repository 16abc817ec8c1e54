"""A server on an idle host is deleted while hundreds of boots hang on others."""

BEFORE = "the delete waited until they had ended: 21 to 25 s of 25"
NEEDS = ()
TEST = "tests/unit/conductor/test_fair_and_ends.py::test_many_slow_hosts_hold_up_no_other"
