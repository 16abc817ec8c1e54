"""Another conductor is at work on hundreds of operations of the same store."""

BEFORE = "136 to 240 commits a second for nothing, and a new boot was never seen"
NEEDS = ()
TEST = "tests/unit/conductor/test_fair_and_ends.py::test_another_conductors_work_costs_nothing_and_hides_nothing"
