"""Continuous backup: an optional process that copies a member's changes to a directory or to S3. See DESIGN.md."""
