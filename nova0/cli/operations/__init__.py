"""What commands share that change one server in several steps, or make one of what people have."""
