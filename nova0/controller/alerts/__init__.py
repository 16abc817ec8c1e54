"""The destinations of alerts, and the monitor that sends them the changes of the health issues."""
