"""The controller's disk takes no more while clients ask for changes; then there is room again."""

BEFORE = "500 of each, and no word of the disk"
NEEDS = ()
TEST = "tests/faults/test_full_disk.py::test_a_store_that_cannot_grow_answers_507_and_goes_on_by_itself"
