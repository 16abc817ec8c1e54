"""What the OpenAPI document says of answers. The document itself is a route: `nova0/openapi.py`."""
