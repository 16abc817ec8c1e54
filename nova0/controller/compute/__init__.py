"""The compute service: the rules that every front end shares."""
