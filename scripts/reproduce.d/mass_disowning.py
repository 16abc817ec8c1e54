"""A controller whose store lost its servers, or that lies, tells a host that all its guests are deleted."""

BEFORE = "every guest of the host was removed with its disk at the next comparison, within a minute"
NEEDS = ()
TEST = "tests/faults/test_mass_deletion.py::test_a_lying_controller_gets_no_guest_removed_until_a_person_says_so"
