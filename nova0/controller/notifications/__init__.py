"""What became of servers, for programs that listen: the versioned notifications of Nova. See docs/notifications.md."""
