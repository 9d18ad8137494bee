"""The data directory: durable names, free space, and damaged files."""
