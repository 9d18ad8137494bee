"""The file format of etcd's database."""
