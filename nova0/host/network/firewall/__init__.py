"""The rules of a host and of its namespaces: pure functions of what it carries, and nft to load them."""
