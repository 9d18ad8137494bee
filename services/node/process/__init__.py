"""What every process of a node does at its start, while it runs, and at its end."""
