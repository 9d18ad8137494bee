"""The client port: sockets, TLS, and the choice between HTTP/1.1 and HTTP/2 by the first bytes."""
