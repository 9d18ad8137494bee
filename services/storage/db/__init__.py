"""The SQLite file: its tables, its one writer, and its upkeep."""
