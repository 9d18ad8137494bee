"""The connections with the other members: frames, handshakes and streams."""
