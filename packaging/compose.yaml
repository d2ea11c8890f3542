# Three nodes, each a broker and a controller, without TLS or SASL. Ports are published on the host's loopback only.
#
#   export RINGLOG_CONSOLE_TOKEN=$(openssl rand -hex 16)
#   docker compose --file packaging/compose.yaml up --wait
#
# Clients on the host use localhost:9092, and other containers ringlog-1:19092. The console is at http://localhost:9644.
# For the schema registry on http://localhost:8081, add `--file packaging/compose.registry.yaml`.
name: ringlog

x-node: &node
  image: ${RINGLOG_IMAGE:-localhost/ringlog:0.5.0}
  restart: unless-stopped
  stop_grace_period: 90s
  healthcheck:
    test: [CMD, container-ready]
    interval: 5s
    timeout: 10s
    start_period: 5m

x-environment: &environment
  CLUSTER_ID: ${RINGLOG_CLUSTER_ID:-cmluZ2xvZy1jb21wb3NlMQ}
  # Without a token, the console is not reachable from outside its container.
  KAFKA_ADMIN_TOKEN: ${RINGLOG_CONSOLE_TOKEN:-}
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_LISTENERS: INTERNAL://:19092,HOST://:9092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@ringlog-1:9093,2@ringlog-2:9093,3@ringlog-3:9093
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  # Tiered storage is off unless the shell or a .env file sets the URL. Each variable is passed on only if it is set.
  KAFKA_REMOTE_LOG_STORAGE_URL:
  KAFKA_REMOTE_LOG_STORAGE_ENDPOINT:
  KAFKA_REMOTE_LOG_STORAGE_REGION:
  KAFKA_REMOTE_LOG_STORAGE_ACCESS_KEY_ID:
  KAFKA_REMOTE_LOG_STORAGE_SECRET_ACCESS_KEY:
  KAFKA_REMOTE_LOG_STORAGE_SESSION_TOKEN:
  # For `docker compose exec ringlog-1 ringlog …`.
  KAFKA_BOOTSTRAP_SERVERS: localhost:19092

services:
  ringlog-1:
    <<: *node
    # Builds the image of all three, unless it has been loaded or can be pulled.
    build:
      context: ..
      dockerfile: packaging/Containerfile
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://ringlog-1:19092,HOST://localhost:9092
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9404:9404", "127.0.0.1:9644:9644"]
    volumes: ["data-1:/var/lib/ringlog"]

  ringlog-2:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://ringlog-2:19092,HOST://localhost:9093
    ports: ["127.0.0.1:9093:9092", "127.0.0.1:9405:9404", "127.0.0.1:9645:9644"]
    volumes: ["data-2:/var/lib/ringlog"]

  ringlog-3:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://ringlog-3:19092,HOST://localhost:9094
    ports: ["127.0.0.1:9094:9092", "127.0.0.1:9406:9404", "127.0.0.1:9646:9644"]
    volumes: ["data-3:/var/lib/ringlog"]

volumes:
  data-1:
  data-2:
  data-3:
