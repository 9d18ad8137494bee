"""The targets that send their input to a running node."""
