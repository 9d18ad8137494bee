"""The settings of a node: their model, their sources and their checks."""
