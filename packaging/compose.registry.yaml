# Adds the schema registry to compose.yaml, without authentication:
#
#   docker compose --file packaging/compose.yaml --file packaging/compose.registry.yaml up --wait
#
# Clients on the host use http://localhost:8081, and other containers http://ringlog-1:8081. Every node serves the same schemas.
x-environment: &environment
  KAFKA_SCHEMA_REGISTRY_LISTENER: ":8081"

services:
  ringlog-1:
    environment: *environment
    ports: ["127.0.0.1:8081:8081"]

  ringlog-2:
    environment: *environment
    ports: ["127.0.0.1:8082:8081"]

  ringlog-3:
    environment: *environment
    ports: ["127.0.0.1:8083:8081"]
