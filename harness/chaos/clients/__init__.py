"""The clients of a run. Each records what it saw."""
