"""Reconciles servers with their hosts when a host reports, fails or leaves."""
