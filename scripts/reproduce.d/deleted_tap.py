"""Somebody deletes the tap of a real guest."""

BEFORE = "it was neither mended nor reported"
NEEDS = ("root", "libvirt")
TEST = "tests/vm/test_told.py::test_a_guest_holds_a_tap_again_that_was_deleted_and_notices_nothing"
