# Settings of one of three members, for `quorate --config-file`. Keys are etcd's flags without the leading dashes. With this
# file, etcd's flags and their variables are ignored. Write durations with a unit, such as 40s.

name: infra1
data-dir: /var/lib/quorate

listen-peer-urls: http://10.0.1.10:2380
initial-advertise-peer-urls: http://10.0.1.10:2380
listen-client-urls: http://10.0.1.10:2379,http://127.0.0.1:2379
advertise-client-urls: http://10.0.1.10:2379

initial-cluster: infra1=http://10.0.1.10:2380,infra2=http://10.0.1.11:2380,infra3=http://10.0.1.12:2380
initial-cluster-token: quorate-1
initial-cluster-state: new

heartbeat-interval: 100
election-timeout: 1000

quota-backend-bytes: 8589934592
log-level: info
