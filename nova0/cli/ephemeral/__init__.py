"""`nova0 up --ephemeral` (`up`), and the program of the cloud's own process (`__main__`)."""
