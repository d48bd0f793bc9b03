# NATS and three nodes on one machine, to try Millpond: docs/containers.md.
# NATS has no login here, so its port and the dashboards are published on loopback only.
name: millpond

x-node: &node
  image: ${MILLPOND_IMAGE:-millpond}
  # No image is published, so a registry could only have somebody else's.
  pull_policy: never
  depends_on: [nats]
  restart: unless-stopped
  stop_grace_period: 30s
  # A node keeps records in half of this, and the rest on disk.
  mem_limit: 2g
  environment:
    MILLPOND_NATS_SERVERS: nats://nats:4222
    MILLPOND_DATA_DIR: /home/node/data
    MILLPOND_EXPECT_NODES: "3"
    MILLPOND_METRICS_HOST: 0.0.0.0
    MILLPOND_METRICS_PORT: "9464"
  healthcheck:
    test:
      - CMD
      - node
      - --eval
      - "fetch('http://127.0.0.1:9464/readyz').then(answer => process.exit(answer.ok ? 0 : 1))"
    interval: 5s
    timeout: 5s
    start_period: 30s

services:
  nats:
    image: nats:2.15
    command: [--port, "4222"]
    restart: unless-stopped
    ports: ["127.0.0.1:4222:4222"]
  a:
    <<: *node
    command: [node, --name, a]
    volumes: ["a:/home/node/data"]
    ports: ["127.0.0.1:9464:9464"]
  b:
    <<: *node
    command: [node, --name, b]
    volumes: ["b:/home/node/data"]
    ports: ["127.0.0.1:9465:9464"]
  c:
    <<: *node
    command: [node, --name, c]
    volumes: ["c:/home/node/data"]
    ports: ["127.0.0.1:9466:9464"]

volumes:
  a:
  b:
  c:
