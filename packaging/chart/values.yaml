image:
  # Required, such as registry.example.com/hyperscale. The chart of a release names its own image.
  repository: ""
  # Default: `v` and the chart's version.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets for a private registry.
  pullSecrets: []

# Names of the cluster, and of this release's datacenter. Both are fixed after the installation.
cluster: hyperscale
datacenter: local

# API clients, each with its role: view, run, or admin. Each gets a Secret with a token. The client `metrics` always
# exists, with the role view.
clients:
  admin: admin

# Settings of all nodes, with the keys of the configuration file, such as `max_vus: 10000` or
# `deny_target: [10.0.0.0/8]`. They are stored in a ConfigMap; pass passwords in a role's `env`.
settings:
  log: info

gates:
  # Without gates, this release is one of the `remoteDatacenters` of another release.
  enabled: true
  # 1, 3, or 5. A hook changes the voters accordingly, as the first of `clients` with the role admin.
  replicas: 3
  # Without such a client or without gates, run `hyperscale cluster resize` yourself, and confirm the number here.
  resizedTo: 0
  storage:
    # Results take up to `settings.history_mib` (10 GiB).
    size: 20Gi
    # Default: the cluster's default class.
    className: ""
  # With this CPU request, the CPU limit is 1. If you change the request, there is no limit unless you set one.
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { memory: 2Gi }
  # All roles have these keys. `env` takes `name` with `value` or `valueFrom`. By default, pods spread over nodes and
  # zones; `affinity` and `topologySpreadConstraints` replace that.
  env: []
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""

managers:
  # As for gates.
  replicas: 3
  resizedTo: 0
  storage:
    size: 10Gi
    className: ""
  resources:
    requests: { cpu: 100m, memory: 128Mi }
    limits: { memory: 1Gi }
  # Lets managers `get` the pods of the namespace, so that they replace a crashed worker at once.
  readPods: true
  # Each manager has a Service. For gates outside of this Kubernetes cluster, use the type LoadBalancer.
  service:
    type: ClusterIP
    annotations: {}
    loadBalancerSourceRanges: []

workers:
  replicas: 2
  # Instead of `replicas`, as many workers as jobs need.
  autoscaling:
    enabled: false
    min: 0
    max: 10
    # Time for which a worker must not have been needed before it is stopped.
    idleSeconds: 300
  # Whole cores and memory of each worker, as both request and limit. A share of a core would falsify latencies.
  cores: 1
  memory: 1Gi
  # Overrides parts of these requests and limits.
  resources: {}
  # Maximum time to hand load over to another worker. Kubernetes waits 15 s longer before it kills the pod.
  drainSeconds: 60

# Other datacenters that this release's gates connect to, each with the addresses of its managers:
#   us: { managers: ["203.0.113.1:7700", "203.0.113.2:7700", "203.0.113.3:7700"] }
# Each gets two Secrets with its certificates, even if its list is still empty.
remoteDatacenters: {}

api:
  tls:
    # Turn this off only if an ingress or a service mesh provides TLS. Otherwise, tokens cross the network unencrypted.
    enabled: true
    # More names or IP addresses for the generated certificate, besides those of the Service and `localhost`.
    hosts: []
    # A Secret with tls.crt, tls.key, and ca.crt, instead of the generated one. Its certificate must have the name
    # SERVICE.NAMESPACE.svc.
    secretName: ""
  service:
    type: ClusterIP
    annotations: {}
    loadBalancerSourceRanges: []

ingress:
  enabled: false
  host: ""
  className: ""
  annotations: {}
  # A Secret with the host's certificate. Default: the controller's own.
  tlsSecretName: ""

# Needs the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

# Where the platform assigns users, as OpenShift does, set `fsGroup`, `runAsUser`, and `runAsGroup` to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # Otherwise, each restart would make the keys in a data directory readable for the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
