"""A store from one place to another: copies between databases, backups."""
