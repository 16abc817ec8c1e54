"""The store holds an operation of a kind that this controller does not know."""

BEFORE = "it was taken up each second for ever, and its server could not be stopped"
NEEDS = ()
TEST = "tests/unit/conductor/test_fair_and_ends.py::test_an_operation_of_an_unknown_kind_ends_and_holds_up_nothing"
