"""gRPC over HTTP/2: connections to the endpoints, and the retries of a call."""
