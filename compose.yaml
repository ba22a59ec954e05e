# A database, a broker, and a relay between them, to try it out:
#
#   docker compose up --build
#   docker compose run --rm relay enqueue --event-type order.created --payload '{"id":7}' --content-type application/json
#   docker compose run --rm relay status
#   curl http://127.0.0.1:9186/readyz
#
# Messages arrive in the queue `events`: see http://127.0.0.1:15672 (user and password: guest).

services:
  database:
    image: postgres:17
    environment:
      POSTGRES_USER: shop
      POSTGRES_PASSWORD: shop
      POSTGRES_DB: shop
    healthcheck:
      # Over TCP: the temporary server that initializes the database listens only on the Unix socket.
      test: ["CMD", "pg_isready", "-h", "127.0.0.1", "-U", "shop"]
      interval: 1s
      retries: 60

  broker:
    image: rabbitmq:4-management
    ports:
      - "127.0.0.1:15672:15672"
    # Declares the exchange `events` and binds a queue to it.
    volumes:
      - ./ops/docker/rabbitmq.conf:/etc/rabbitmq/conf.d/20-definitions.conf:ro
      - ./ops/docker/rabbitmq-definitions.json:/etc/rabbitmq/definitions.json:ro
    healthcheck:
      # RabbitMQ's own tools would run as root and could create an Erlang cookie that the server cannot read.
      test: ["CMD", "bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/5672"]
      interval: 2s
      retries: 60

  migrate:
    build: &build
      context: .
      dockerfile: ops/docker/Dockerfile
    environment: &environment
      POSTHASTE_DATABASE_URL: postgres://shop:shop@database/shop
      POSTHASTE_TO: amqp://guest:guest@broker/?exchange=events&declare=topic
      POSTHASTE_LOG_FORMAT: text
    command: ["migrate"]
    depends_on:
      database:
        condition: service_healthy

  relay:
    build: *build
    environment: *environment
    command: ["relay"]
    ports:
      - "127.0.0.1:9186:9186"
    # It waits for the broker by itself.
    depends_on:
      migrate:
        condition: service_completed_successfully
    restart: on-failure
    stop_grace_period: 45s
