"""From the database of a running member to the files at a target."""
