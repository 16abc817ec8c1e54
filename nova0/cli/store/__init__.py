"""What commands do with the controller's store."""
