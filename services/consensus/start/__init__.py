"""The start of a member: founding, joining, restarting, restoring."""
