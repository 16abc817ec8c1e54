"""Handles the arguments, prompts and output of the commands for backups. nova0.processes.backups does the work."""
