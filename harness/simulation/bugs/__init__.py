"""Mistakes that are planted into simulated clusters, to prove that some seed detects each of them."""
