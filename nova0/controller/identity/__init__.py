"""The identity service: the rules that every front end shares."""
