"""Real nodes and clusters of Quorate or etcd: started on free ports, broken on purpose, ended by pid."""
