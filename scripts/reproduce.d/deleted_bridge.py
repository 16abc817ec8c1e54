"""Somebody deletes the bridge of a network with real guests."""

BEFORE = "it came back without DHCP, and later guests got no address"
NEEDS = ("root", "libvirt")
TEST = "tests/vm/test_told.py::test_a_rebuilt_bridge_has_dhcp_for_the_guests_to_come"
