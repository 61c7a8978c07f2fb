# A cluster of three nodes, any one of which may fail: docker compose --file packaging/compose/three.yml up
#
# Programs on this machine reach it at localhost:19092, localhost:29092 and localhost:39092, and other containers of the
# same network at node-1:9092, node-2:9092 and node-3:9092.

x-node: &node
  image: corelane
  build:
    context: ../..
    dockerfile: packaging/container/Dockerfile
  # Partitions get other leaders, and are synced.
  stop_grace_period: 2m
  healthcheck:
    test: [CMD, kafka-broker-api-versions.sh, --bootstrap-server, "localhost:9092"]
    start_period: 1m

x-environment: &environment
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@node-1:9093,2@node-2:9093,3@node-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093,HOST://:9094
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,HOST:PLAINTEXT
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2

# Nobody logs in here, so only this machine gets the ports.
services:
  node-1:
    <<: *node
    hostname: node-1
    ports: ["127.0.0.1:19092:9094"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://node-1:9092,HOST://localhost:19092
    volumes: ["node-1:/var/lib/kafka/data"]
  node-2:
    <<: *node
    hostname: node-2
    ports: ["127.0.0.1:29092:9094"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://node-2:9092,HOST://localhost:29092
    volumes: ["node-2:/var/lib/kafka/data"]
  node-3:
    <<: *node
    hostname: node-3
    ports: ["127.0.0.1:39092:9094"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://node-3:9092,HOST://localhost:39092
    volumes: ["node-3:/var/lib/kafka/data"]

volumes:
  node-1:
  node-2:
  node-3:
