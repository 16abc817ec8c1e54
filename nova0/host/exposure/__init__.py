"""TCP ports of a host that lead to ports of servers, wherever those are."""
