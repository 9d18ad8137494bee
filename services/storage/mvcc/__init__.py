"""The history of all keys: index, ranges, events and compaction."""
