apiVersion: v2
name: quorate
description: A key-value store with etcd's API that joins, heals, shrinks and restores itself without an operator
type: application
version: 0.1.0
appVersion: "0.4.0"
kubeVersion: ">=1.27.0-0"
keywords: [etcd, key-value, raft]
