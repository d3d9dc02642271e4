# weir between a Postgres and a sandbox for Stripe, with made-up traffic, Prometheus and Grafana:
#
#   docker compose up --build --detach --wait
#   docker compose exec relay /weir status   the state of the items
#   docker compose pause stripe              an outage to watch; unpause ends it
#   docker compose down --volumes
#
#   http://127.0.0.1:9465                    the console: sign in with weir-demo-token-for-this-machine
#   http://127.0.0.1:3000                    Grafana
#   http://127.0.0.1:9090/alerts             Prometheus
#   http://127.0.0.1:12111/_sandbox/summary  what the sandbox has billed
#
# Password, key and token are no secrets, so ports are open to this machine only. docs/operate/deployment.md is about production.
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
      --meter, api_requests, --meter, seat_minutes, --meter, storage_gb_hours, --meter, tokens, --meter, tokens_used]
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
      WEIR_CONFIG: /weir.yaml
    configs: [weir.yaml]
    read_only: false # Compose writes that file into the container
    ports: ["127.0.0.1:9464:9464", "127.0.0.1:9465:9465"]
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

  # Three days of earlier usage. Run again, it finds its items there and changes nothing. It ends, and `up --wait` takes that
  # for a failure unless something waits for its success.
  enqueue:
    <<: *weir
    command: [enqueue, --example]
    depends_on:
      migrate: {condition: service_completed_successfully}

  traffic:
    image: postgres:17
    user: postgres
    environment: *environment
    command: sh -c 'exec psql --no-psqlrc --file /traffic.sql "$$WEIR_DATABASE_URL"'
    volumes: ["./deploy/compose/traffic.sql:/traffic.sql:ro"]
    restart: unless-stopped
    depends_on:
      relay: {condition: service_healthy}

  prometheus:
    image: prom/prometheus:v3.5.0
    volumes: ["./deploy/prometheus:/etc/prometheus:ro"]
    ports: ["127.0.0.1:9090:9090"]
    healthcheck:
      test: ["CMD", "promtool", "check", "ready"]
      interval: 2s
      retries: 30

  grafana:
    image: grafana/grafana:12.1.1
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true" # as a viewer
      GF_AUTH_BASIC_ENABLED: "false"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/weir.json
    volumes:
      - ./deploy/grafana/datasource.yml:/etc/grafana/provisioning/datasources/weir.yml:ro
      - ./deploy/grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/weir.yml:ro
      - ./deploy/grafana/weir.json:/etc/grafana/dashboards/weir.json:ro
    ports: ["127.0.0.1:3000:3000"]
    healthcheck:
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:3000/api/dashboards/uid/weir"]
      interval: 2s
      retries: 90
    depends_on:
      prometheus: {condition: service_healthy}

configs:
  weir.yaml:
    content: |
      usage:
        meters:
          tokens: {window: 1m, grace: 10s}
      reconcile: {enabled: true, interval: 1m, grace: 1m, requests_per_hour: 3600}
      http:
        console:
          listen: 0.0.0.0:9465
          users: demo operate weir-demo-token-for-this-machine
          proxy: {addresses: [127.0.0.0/8, 10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16]} # Docker forwards the port

volumes:
  data:
