"""The copies of keys, data files and the database that a standby or a second controller keeps."""
