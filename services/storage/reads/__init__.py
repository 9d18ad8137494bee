"""Requests that change nothing, and the threads that answer the large ones."""
