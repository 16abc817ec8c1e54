"""The controller process of a cloud with several controllers."""
