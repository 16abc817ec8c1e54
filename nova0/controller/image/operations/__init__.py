"""The durable operations that write the data of images."""
