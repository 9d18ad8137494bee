"""The rules that are checked during a run."""
