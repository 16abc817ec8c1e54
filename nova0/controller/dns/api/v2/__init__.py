"""Version 2 of Designate's API."""
