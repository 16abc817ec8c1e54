"""The declarations and the shared code of host features. DESIGN.md describes them."""
