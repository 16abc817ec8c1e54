"""The EC2 actions, grouped by resource. Each function has the name and the parameters of its action."""
