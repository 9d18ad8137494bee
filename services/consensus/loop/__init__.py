"""The Ready loop, and the parts that it drives in each turn."""
