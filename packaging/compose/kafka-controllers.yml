# Three brokers, and three controllers of Apache Kafka:
# docker compose --file packaging/compose/kafka-controllers.yml up
#
# Programs on this machine reach the brokers at localhost:19092, localhost:29092 and localhost:39092, and other containers of
# the same network at broker-1:9092, broker-2:9092 and broker-3:9092. Any one broker and any one controller may fail.

# Controllers apply the first two when a topic is created, and brokers the last one.
x-every-node: &every-node
  KAFKA_CONTROLLER_QUORUM_VOTERS: 101@controller-1:9093,102@controller-2:9093,103@controller-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2

x-controller: &controller
  image: apache/kafka:4.3.1

x-controller-environment: &controller-environment
  <<: *every-node
  KAFKA_PROCESS_ROLES: controller
  KAFKA_LOG_DIRS: /var/lib/kafka/data
  KAFKA_HEAP_OPTS: -Xmx256m

x-broker: &broker
  image: corelane
  build:
    context: ../..
    dockerfile: packaging/container/Dockerfile
  depends_on: [controller-1, controller-2, controller-3]
  # Partitions get other leaders, and are synced.
  stop_grace_period: 2m
  healthcheck:
    test: [CMD-SHELL, "kafka-broker-api-versions.sh --bootstrap-server $$(hostname):9092"]
    start_period: 5m

x-broker-environment: &broker-environment
  <<: *every-node
  KAFKA_PROCESS_ROLES: broker
  # On a busy machine, three Java VMs can take longer to start than the default of a minute.
  KAFKA_INITIAL_BROKER_REGISTRATION_TIMEOUT_MS: 300000
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT

services:
  controller-1:
    <<: *controller
    hostname: controller-1
    environment:
      <<: *controller-environment
      KAFKA_NODE_ID: 101
      KAFKA_LISTENERS: CONTROLLER://controller-1:9093
    volumes: ["controller-1:/var/lib/kafka/data"]
  controller-2:
    <<: *controller
    hostname: controller-2
    environment:
      <<: *controller-environment
      KAFKA_NODE_ID: 102
      KAFKA_LISTENERS: CONTROLLER://controller-2:9093
    volumes: ["controller-2:/var/lib/kafka/data"]
  controller-3:
    <<: *controller
    hostname: controller-3
    environment:
      <<: *controller-environment
      KAFKA_NODE_ID: 103
      KAFKA_LISTENERS: CONTROLLER://controller-3:9093
    volumes: ["controller-3:/var/lib/kafka/data"]

  # Nobody logs in here, so only this machine gets the ports.
  broker-1:
    <<: *broker
    hostname: broker-1
    ports: ["127.0.0.1:19092:19092"]
    environment:
      <<: *broker-environment
      KAFKA_NODE_ID: 1
      KAFKA_LISTENERS: PLAINTEXT://broker-1:9092,HOST://:19092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker-1:9092,HOST://localhost:19092
    volumes: ["broker-1:/var/lib/kafka/data"]
  broker-2:
    <<: *broker
    hostname: broker-2
    ports: ["127.0.0.1:29092:29092"]
    environment:
      <<: *broker-environment
      KAFKA_NODE_ID: 2
      KAFKA_LISTENERS: PLAINTEXT://broker-2:9092,HOST://:29092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker-2:9092,HOST://localhost:29092
    volumes: ["broker-2:/var/lib/kafka/data"]
  broker-3:
    <<: *broker
    hostname: broker-3
    ports: ["127.0.0.1:39092:39092"]
    environment:
      <<: *broker-environment
      KAFKA_NODE_ID: 3
      KAFKA_LISTENERS: PLAINTEXT://broker-3:9092,HOST://:39092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker-3:9092,HOST://localhost:39092
    volumes: ["broker-3:/var/lib/kafka/data"]

volumes:
  controller-1:
  controller-2:
  controller-3:
  broker-1:
  broker-2:
  broker-3:
