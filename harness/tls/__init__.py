"""Certificates and handshakes for tests and benchmarks."""
