# The image, with its tag or better its digest. Required.
image: ""
imagePullSecrets: []

# All relays deliver. One of them streams, and another takes that over if it ends. With databases, each group has this many.
replicas: 2

# Several databases, such as [{label: eu, group: europe}, {label: us, group: america, poll: true}]. An entry may also have a
# slot. Each group gets relays of its own; the default group is main. Those of the first database also compare all databases
# with the provider, and serve the console and webhooks.
# Both Secrets then have a key LABEL-url for each, and that of the relays may have LABEL-replication-url and LABEL-console-url.
databases: []

# A Secret of yours, with the keys database-url and, if the stream has its own role, replication-url.
# Each key is also a file in /etc/weir/secrets, which weir reads again when it changes.
secret: weir

# weir.yaml. It becomes a ConfigMap, so name secrets by their files. Each listener becomes a port of the Service:
# http.listen (metrics), http.console.listen (console), http.webhooks (webhooks), usage.ingest.listen (ingest).
# Without lanes, there is the lane stripe, whose key is stripe-key in the Secret.
config:
  http:
    listen: ":9464"
  log:
    format: json

# weir migrate up and weir migrate roles, before each install and upgrade. With several databases, that fails while
# any is down: repeat the upgrade later. To upgrade from an earlier release, first set replicas to 0 (README.md).
migrate:
  enabled: true
  # A Secret like the one above, whose database-url is that of the schema's owner. Relays never see it.
  secret: weir-owner
  # Flags of weir migrate roles, if your roles have other names: [--producer, app]
  roles: []

# Pods accept connections only from these peers, by port. An empty list admits nobody.
networkPolicy:
  enabled: true
  from:
    metrics:
      - namespaceSelector:
          matchLabels: {kubernetes.io/metadata.name: monitoring}
    console: []
    webhooks: []
    ingest: []
  # Rules for the database and the destinations; one for DNS is added. Empty: relays may connect anywhere.
  egress: []

# These two need the Prometheus Operator. labels are those by which your Prometheus selects them.
serviceMonitor:
  enabled: false
  labels: {}
prometheusRule:
  enabled: false
  labels: {}
# The dashboard as a ConfigMap, for Grafana's sidecar.
dashboard:
  enabled: false
  labels: {grafana_dashboard: "1"}

# More than twice relay.shutdown_grace plus 10.
terminationGracePeriodSeconds: 75

# No limit on CPU: a relay that is throttled loses its leases.
resources:
  requests: {cpu: 100m, memory: 128Mi}
  limits: {memory: 512Mi}

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile: {type: RuntimeDefault}

# More variables of the relays. The migration gets them too, except those that begin with PG or WEIR_DATABASE.
env: []

# For relays and migrations alike. An init container with restartPolicy: Always is a sidecar, such as a database's proxy.
initContainers: []
serviceAccountName: ""
podAnnotations: {}
nodeSelector: {}
tolerations: []
