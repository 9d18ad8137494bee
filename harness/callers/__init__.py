"""Plain clients of the v3 and v2 APIs that share no code with the product."""
