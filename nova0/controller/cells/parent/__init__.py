"""Places servers in the cells of this cloud, and keeps a copy of their state."""
