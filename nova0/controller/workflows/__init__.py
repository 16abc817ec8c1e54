"""Long operations that combine several services, and that clients can follow and cancel."""
