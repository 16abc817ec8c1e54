"""The host's part of backups and recovery. decision 52 describes the design."""
