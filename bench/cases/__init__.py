"""The cases of the benchmark: what each measures, and its goals."""
