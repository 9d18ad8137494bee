"""Finds or builds the programs that tests need: etcd, Go's clients, faketime."""
