"""The HTTP front end of the service. No other module of the service imports it."""
