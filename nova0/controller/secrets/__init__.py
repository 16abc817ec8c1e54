"""The key manager, which stores secrets and containers for the Barbican API and for TLS listeners."""
