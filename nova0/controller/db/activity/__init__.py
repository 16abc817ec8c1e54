"""The activity log: one record for each change by a person and for each unattended run. See DESIGN.md."""
