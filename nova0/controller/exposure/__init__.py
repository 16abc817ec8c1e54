"""TCP ports of hosts that lead to ports of servers: which there are, and who must know."""
