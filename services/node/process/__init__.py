"""The life of each process of a node: its start, its signs of life, its profiler and its end."""
