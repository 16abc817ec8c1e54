"""A hard reboot is asked for while a soft one hangs."""

BEFORE = "it waited for the soft one: 12 s of 12"
NEEDS = ()
TEST = "tests/unit/conductor/test_fair_and_ends.py::test_a_hard_reboot_ends_what_hangs_and_does_not_wait_for_it"
