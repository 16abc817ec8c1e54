"""What a host does to a guest, a file for each operation or family of them. See ../guests/DESIGN.md."""
