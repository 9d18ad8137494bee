"""Passwords and JSON web tokens: the cryptography of signing in."""
