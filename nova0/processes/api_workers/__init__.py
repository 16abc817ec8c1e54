"""API processes of their own (`api_workers`): the controller's side is `pool`, theirs `worker`."""
