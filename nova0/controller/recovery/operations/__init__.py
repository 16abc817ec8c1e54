"""Contains the workflows that restore copies from a backup."""
