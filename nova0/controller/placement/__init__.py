"""The rules of the Placement API: a view of the hosts and claims that the scheduler has. Decision 41."""
