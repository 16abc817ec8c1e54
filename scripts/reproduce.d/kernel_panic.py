"""The kernel of a real guest panics."""

BEFORE = "shown ACTIVE"
NEEDS = ("root", "libvirt")
TEST = "tests/vm/test_told.py::test_a_kernel_that_panics_is_shown_with_its_last_words"
