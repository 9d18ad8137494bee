"""Certificates, and the TLS contexts of the client and the peer side."""
