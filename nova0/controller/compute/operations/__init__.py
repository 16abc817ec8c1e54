"""What can be done to a server, a file each. A new file is found; see CONTRIBUTING.md."""
