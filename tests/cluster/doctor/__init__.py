"""The doctor on real members."""
