"""The Heat add-on, which runs OpenStack's orchestration service beside the controller."""
