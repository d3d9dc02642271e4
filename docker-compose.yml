# weir between a Postgres and a sandbox for Stripe, with three days of made-up usage to relay:
#
#   docker compose up --build --detach --wait
#   curl 127.0.0.1:12111/_sandbox/summary                 what the sandbox has billed
#   docker compose exec relay /weir status                the state of the items
#   docker compose --profile metrics up --detach --wait   and Prometheus, at http://127.0.0.1:9090/alerts
#   docker compose down --volumes
#
# The password and the key only protect this network. A real deployment has its own Postgres, and no sandbox.
name: weir

x-weir: &weir
  image: weir
  pull_policy: never # the service migrate builds it
  environment: &environment
    WEIR_DATABASE_URL: postgres://weir:${WEIR_DEMO_PASSWORD:-weir}@db:5432/weir?sslmode=disable
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  db:
    image: postgres:17
    command: postgres -c wal_level=logical
    environment:
      POSTGRES_USER: weir
      POSTGRES_DB: weir
      POSTGRES_PASSWORD: ${WEIR_DEMO_PASSWORD:-weir}
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck:
      # Over TCP, since the socket already responds while the image sets the server up.
      test: ["CMD", "pg_isready", "-h", "127.0.0.1", "-U", "weir"]
      interval: 1s
      timeout: 2s
      retries: 60

  migrate:
    <<: *weir
    build: .
    command: [migrate, up]
    depends_on:
      db: {condition: service_healthy}

  # A sandbox for Stripe. It keeps what it has billed in memory, until the container is removed.
  stripe:
    <<: *weir
    command: [sandbox, --listen, "0.0.0.0:12111", --key, sk_test_weir,
      --meter, api_requests, --meter, seat_minutes, --meter, storage_gb_hours, --meter, tokens_used]
    ports: ["127.0.0.1:12111:12111"]
    healthcheck:
      test: ["CMD", "/weir", "healthcheck", "http://127.0.0.1:12111/_sandbox/health"]
      interval: 1s
      timeout: 5s
      retries: 30

  relay:
    <<: *weir
    command: [run]
    environment:
      <<: *environment
      WEIR_STRIPE_URL: http://stripe:12111
      WEIR_STRIPE_KEY: sk_test_weir
      WEIR_STRIPE_RATE: "1000" # Stripe takes 25 a second from a test key
      WEIR_STRIPE_TIMEOUT: 5s # makes leases short, so that the next relay soon sends what a killed one held
      WEIR_POLICY_LEASE: 15s
      WEIR_HTTP_LISTEN: 0.0.0.0:9464
    ports: ["127.0.0.1:9464:9464"]
    healthcheck:
      test: ["CMD", "/weir", "healthcheck"]
      interval: 2s
      timeout: 11s
      retries: 15
    restart: unless-stopped
    stop_grace_period: 75s # more than twice relay.shutdown_grace plus 10 s
    depends_on:
      db: {condition: service_healthy}
      enqueue: {condition: service_completed_successfully}
      stripe: {condition: service_healthy}

  # The producer. Run again, it finds its items there and changes nothing. It ends, and `up --wait` takes that for a failure
  # unless something waits for its success.
  enqueue:
    <<: *weir
    command: [enqueue, --example]
    depends_on:
      migrate: {condition: service_completed_successfully}

  prometheus:
    image: prom/prometheus:v3.5.0
    profiles: [metrics]
    volumes:
      - ./deploy/prometheus/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./deploy/prometheus/alerts.yml:/etc/prometheus/alerts.yml:ro
    ports: ["127.0.0.1:9090:9090"]

volumes:
  data:
