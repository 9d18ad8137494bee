"""`quorateutl import`: the copy of a running etcd."""
