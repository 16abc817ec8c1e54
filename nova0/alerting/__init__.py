"""Turns health issues into messages and delivers them. The controller and a standby both use it: see DESIGN.md."""
