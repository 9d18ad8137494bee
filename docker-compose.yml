# Three nodes on a private network, each with its own volume. Clients on this machine reach them at 127.0.0.1:2379, :22379
# and :32379, or at the ports in NODE1_PORT, NODE2_PORT and NODE3_PORT.

x-node: &node
  image: quorate
  pull_policy: never  # node1 builds it: three builds would differ, and the next `up` would restart all nodes at once
  entrypoint: [quorate]  # without the image's default flags: all settings are in the environment
  restart: unless-stopped
  networks: [quorate]
  stop_grace_period: 30s
  healthcheck:
    test: [CMD, python, -m, quorate.node.check]
    interval: 2s
    timeout: 10s
    start_period: 60s
    retries: 5

x-cluster: &cluster
  ETCD_INITIAL_CLUSTER: node1=http://node1:2380,node2=http://node2:2380,node3=http://node3:2380
  ETCD_INITIAL_CLUSTER_STATE: ${CLUSTER_STATE:-new}
  ETCD_INITIAL_CLUSTER_TOKEN: quorate-compose
  ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
  ETCD_RECORD_CHANGES: ${ETCD_RECORD_CHANGES:-true}

services:
  node1:
    <<: *node
    build: .
    hostname: node1
    environment:
      <<: *cluster
      ETCD_NAME: node1
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://node1:2380
      ETCD_ADVERTISE_CLIENT_URLS: http://127.0.0.1:${NODE1_PORT:-2379}
    ports: ["127.0.0.1:${NODE1_PORT:-2379}:2379"]
    volumes: ["node1:/var/lib/quorate"]

  node2:
    <<: *node
    hostname: node2
    environment:
      <<: *cluster
      ETCD_NAME: node2
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://node2:2380
      ETCD_ADVERTISE_CLIENT_URLS: http://127.0.0.1:${NODE2_PORT:-22379}
    ports: ["127.0.0.1:${NODE2_PORT:-22379}:2379"]
    volumes: ["node2:/var/lib/quorate"]

  node3:
    <<: *node
    hostname: node3
    environment:
      <<: *cluster
      ETCD_NAME: node3
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://node3:2380
      ETCD_ADVERTISE_CLIENT_URLS: http://127.0.0.1:${NODE3_PORT:-32379}
    ports: ["127.0.0.1:${NODE3_PORT:-32379}:2379"]
    volumes: ["node3:/var/lib/quorate"]

networks:
  quorate:

volumes:
  node1:
  node2:
  node3:
