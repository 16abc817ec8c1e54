"""Into the consoles of servers."""
