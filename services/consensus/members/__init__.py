"""The membership: its changes by log entries, the rules for changes, and its files."""
