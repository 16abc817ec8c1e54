"""Links clouds into a tree: `parent` manages the cells below this cloud, and `child` serves the cloud above it."""
