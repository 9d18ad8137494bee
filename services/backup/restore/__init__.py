"""From the files at a target, or from one backup file, back to a database and a data directory."""
