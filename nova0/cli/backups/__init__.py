"""Backups that include the disks of servers and volumes. docs/backup.md describes the commands and the format."""
