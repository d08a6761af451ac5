# A cluster of three nodes. Create the secrets once, then start it:
#
#   mkdir -m 700 secrets
#   for name in password admin-password cluster-secret; do openssl rand -hex 32 >secrets/$name; done
#   chmod 644 secrets/*    # for the containers' user; the directory keeps other users out
#   docker compose up --build --wait
name: rlserver

x-node: &node
  build: ../..
  restart: unless-stopped
  stop_grace_period: 30s # longer than RLSERVER_DRAIN_TIMEOUT plus the time for the final snapshot
  mem_limit: 512m # 1.25 times --max-memory plus 48 MiB, and a reserve (docs/reference/memory.md)
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  secrets: [password, admin-password, cluster-secret]

x-settings: &settings
  RLSERVER_PASSWORD_FILE: /run/secrets/password
  RLSERVER_ADMIN_PASSWORD_FILE: /run/secrets/admin-password
  RLSERVER_CLUSTER_SECRET_FILE: /run/secrets/cluster-secret
  RLSERVER_PEERS: n1:17379,n2:17379,n3:17379
  RLSERVER_BOOTSTRAP_EXPECT: "3"
  RLSERVER_AUTO_REPLACE: "true"
  RLSERVER_MAX_MEMORY: 256mb
  RLSERVER_DRAIN_TIMEOUT: 10s

# Each node publishes its ports for Redis clients, operators, HTTP and gRPC, in this order.
services:
  n1:
    <<: *node
    environment:
      <<: *settings
      RLSERVER_NODE_NAME: n1
      RLSERVER_ANNOUNCE_ADDR: n1:7379
      RLSERVER_ANNOUNCE_BUS_ADDR: n1:17379
    volumes: ["n1:/data"]
    ports: ["127.0.0.1:7379:7379", "127.0.0.1:8379:8379", "127.0.0.1:9379:9379", "127.0.0.1:10379:10379"]
  n2:
    <<: *node
    environment:
      <<: *settings
      RLSERVER_NODE_NAME: n2
      RLSERVER_ANNOUNCE_ADDR: n2:7379
      RLSERVER_ANNOUNCE_BUS_ADDR: n2:17379
    volumes: ["n2:/data"]
    ports: ["127.0.0.1:7380:7379", "127.0.0.1:8380:8379", "127.0.0.1:9380:9379", "127.0.0.1:10380:10379"]
  n3:
    <<: *node
    environment:
      <<: *settings
      RLSERVER_NODE_NAME: n3
      RLSERVER_ANNOUNCE_ADDR: n3:7379
      RLSERVER_ANNOUNCE_BUS_ADDR: n3:17379
    volumes: ["n3:/data"]
    ports: ["127.0.0.1:7381:7379", "127.0.0.1:8381:8379", "127.0.0.1:9381:9379", "127.0.0.1:10381:10379"]

volumes:
  n1:
  n2:
  n3:

secrets:
  password:
    file: secrets/password
  admin-password:
    file: secrets/admin-password
  cluster-secret:
    file: secrets/cluster-secret
