"""The commands of `quorateutl` for backups, data directories and certificates."""
