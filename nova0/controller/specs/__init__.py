"""The declarations of the services. DESIGN.md describes how shared code uses them."""
