"""The clients of a worker: their load, their connections, and the calls of an operator about them."""
