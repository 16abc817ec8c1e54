"""Remote consoles: their tokens, and the sessions that go through this controller."""
