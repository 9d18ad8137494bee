"""`quorate grpc-proxy`: forwards calls to a cluster, and shares reads and watchers among clients."""
