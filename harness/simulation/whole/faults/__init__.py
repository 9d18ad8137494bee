"""The faults of a simulated cluster, and the work of its operators."""
