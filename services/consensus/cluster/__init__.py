"""A member's work for the cluster beside the log: calls, attributes, leader transfer and snapshots."""
