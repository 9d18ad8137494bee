"""The kinds of faults. Importing a module registers its faults."""
