"""An operator sets log_level to DEBUG; a user logs in and boots a server with user data."""

BEFORE = "passwords' hashes, adminPass, user_data and metadata stood in the log, in a file that everybody could read"
NEEDS = ()
TEST = "tests/faults/test_log_secrets.py::test_no_secret_is_in_a_log_at_debug"
