"""Lists and fetches the files in a restore point. The DESIGN.md of the parent package describes the processes."""
