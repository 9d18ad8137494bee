"""The load generator: many connections from one thread, with as little work per call as possible."""
