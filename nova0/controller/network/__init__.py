"""The network service: the rules that every front end shares."""
