"""The image service: the rules that every front end shares."""
