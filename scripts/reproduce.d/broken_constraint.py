"""A step of a boot can never be committed."""

BEFORE = "the server stayed in BUILD, with a traceback each second"
NEEDS = ()
TEST = "tests/unit/conductor/test_fair_and_ends.py::test_a_commit_that_fails_for_good_ends_in_a_fault"
