"""Runs the test suite: plugins of pytest for seeds, skips and failures, and the command that `make test` calls."""
