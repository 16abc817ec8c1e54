"""Backs up the disks of servers and volumes. See docs/how-to/backup.md."""
