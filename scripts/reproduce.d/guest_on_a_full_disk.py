"""The host's disk fills up under a real guest that writes."""

BEFORE = "shown ACTIVE while paused, and only a reboot made it go on"
NEEDS = ("root", "libvirt")
TEST = "tests/vm/test_told.py::test_a_guest_without_room_is_shown_paused_and_why_and_goes_on_by_itself"
