"""A real guest gets no answer from DHCP."""

BEFORE = "`nova0 launch` called it ready at an address"
NEEDS = ("root", "libvirt")
TEST = "tests/vm/test_told.py::test_a_guest_that_got_no_address_is_not_said_to_be_ready"
