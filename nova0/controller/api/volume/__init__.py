"""The Block Storage API, v3: each file with routes is served."""
