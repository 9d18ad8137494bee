"""The clients of a simulated cluster. Each records what it saw."""
