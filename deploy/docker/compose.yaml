# Three nodes on one machine. Each has its own volume, and its port is published on loopback only.
name: kvraft

x-node: &node
  build: .
  init: true
  restart: unless-stopped
  stop_grace_period: 30s

x-settings: &settings
  KVRAFT_NODES: 1=kvraft-1:7001,2=kvraft-2:7001,3=kvraft-3:7001
  KVRAFT_SECRET: ${KVRAFT_SECRET:?put KVRAFT_SECRET in .env; openssl rand -hex 32 makes one}
  # This is empty, except while the secret is being replaced.
  KVRAFT_PREVIOUS_SECRET: ${KVRAFT_PREVIOUS_SECRET:-}
  # The memory of each node. Without this, each of the three would size its store for the whole machine.
  KVRAFT_MAX_MEMORY_BYTES: ${KVRAFT_MAX_MEMORY_BYTES:-1GiB}
  # A node whose files are damaged or lost gets a fresh copy from the others.
  KVRAFT_REPLACE_LOST_DATA: "true"
  # Requests to a published port do not arrive on the container's loopback, so the status page needs this. Port 7001 still asks
  # for the secret. Remove it if you publish port 8001 beyond 127.0.0.1.
  KVRAFT_ALLOW_UNAUTHENTICATED: "true"

services:
  kvraft-1:
    <<: *node
    environment:
      <<: *settings
      KVRAFT_MYID: "1"
    ports: ["127.0.0.1:7001:7001", "127.0.0.1:8001:8001"]
    volumes: ["data-1:/var/lib/kvraft"]
  kvraft-2:
    <<: *node
    environment:
      <<: *settings
      KVRAFT_MYID: "2"
    ports: ["127.0.0.1:7002:7001", "127.0.0.1:8002:8001"]
    volumes: ["data-2:/var/lib/kvraft"]
  kvraft-3:
    <<: *node
    environment:
      <<: *settings
      KVRAFT_MYID: "3"
    ports: ["127.0.0.1:7003:7001", "127.0.0.1:8003:8001"]
    volumes: ["data-3:/var/lib/kvraft"]

volumes:
  data-1:
  data-2:
  data-3:
