"""The controller's store is emptied, then somebody types `nova0 up`."""

BEFORE = "nova0 is up: a new cloud, without a word"
NEEDS = ()
TEST = "tests/faults/test_lost_store.py::test_up_refuses_a_lost_store_until_it_is_told_to_start_over"
