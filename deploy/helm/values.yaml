# Run at least one more node than a cache has replicas. Drain a node before you lower this.
nodes: 3

image:
  # No image is published. Build one from the Dockerfile, and push it to your registry.
  repository: millpond
  # Defaults to the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The content of millpond.config.json (docs/configuration.md). `nats.servers` is required.
# `cluster` defaults to the name of the release, and `expectNodes` to `nodes`.
# The chart sets `name`, `host`, `dataDir` and the address of the metrics.
config:
  nats: {}

# An existing Secret, whose keys appear as files in /etc/millpond/secrets.
secretName: ""

# More variables. A value may refer to $(MILLPOND_NAME), which is the name of the pod.
env: []

storage:
  size: 10Gi
  # Defaults to the default class of the cluster.
  className: ""

# A node keeps records in half of its memory limit, and the rest on disk.
resources:
  requests:
    cpu: "1"
    memory: 2Gi
  limits:
    memory: 2Gi

# `required` gives each pod a machine of its own. Use `preferred` on a test cluster.
antiAffinity: required

serviceMonitor:
  # Needs the Prometheus Operator.
  enabled: false
  interval: 15s
  labels: {}

podAnnotations: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
