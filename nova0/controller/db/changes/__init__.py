"""Publishes which resources clients must read again, and collects these changes for the event stream."""
