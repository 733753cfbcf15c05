# cluster: each role has its own pods. single: one pod does everything, and only the settings under `single` apply to it.
# The two keep their data apart: tidemark backup and restore move it from one to the other.
mode: cluster

image:
  repository: tidemark
  tag: ""                    # default: the appVersion of the chart
  pullPolicy: IfNotPresent
imagePullSecrets: []         # such as [{name: registry}]

nameOverride: ""
fullnameOverride: ""

# Any keys of docs/reference/configuration.md, such as {retention: 90d, query: {timeout: 1m}}. They are merged into the configuration that the
# chart makes, and win. For passwords, use keys that name a file, and `volumes`.
config: {}

# Files with recording and alerting rules, by name: {node.yml: {groups: […]}}
rules: {}

prometheus:
  files: {}                  # prometheus.yml and the files that it names, each as YAML or as text. With them, there are scrapers.
  secret: ""                 # in place of `files`: the name of a Secret with them
  directory: /etc/tidemark/prometheus  # where they are mounted
  mounts: []                 # other files that they name: [{path: /etc/passwords, secret: NAME}, {path: /etc/rules, configMap: NAME}]
  nodesProxy: false          # grants nodes/proxy, which also allows commands in all pods (docs/reference/helm.md)
  rbac: true                 # lets the service account discover targets in all namespaces

# ServiceMonitors, PrometheusRules and the other resources of the Prometheus Operator (docs/how-to/operator.md). With a spec, there are scrapers.
operator:
  spec: {}                   # fields of the resource Prometheus, such as {serviceMonitorSelector: {}, serviceMonitorNamespaceSelector: {}}
  secretNamespaces: []       # where Secrets and ConfigMaps may be read for monitors; ["*"] for all namespaces

# The name of a ConfigMap with dashboards in Grafana's JSON, one in each key that ends in .json. The web application shows them to the
# tenant config.dashboards.tenant. Changes of the ConfigMap need no restart.
dashboards: {configMap: ""}

# Old samples are kept on the disks of the ingesters. With a bucket, they are kept there, which we recommend (docs/explanation/costs.md).
s3:
  bucket: ""
  prefix: ""
  endpoint: ""               # such as https://minio.storage:9000; default: Amazon's
  region: ""
  pathStyle: false           # true for many servers other than Amazon's
  secret: ""                 # the name of a Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; default: the role of the service account

# Scheduled backups, which one of the queriers makes. The endpoint, region, pathStyle and secret of `s3` apply to them, too.
backup:
  store: ""                  # such as s3://backups/tidemark; default: no backups
  interval: 1d
  keep: 30                   # 0 keeps all
  keep_weekly: 0             # also the newest one of so many weeks
  keep_monthly: 0

# Mutual TLS: a Secret with ca.crt, and tls.crt and tls.key for serverName. A running cluster needs the modes allow and prefer first.
tls: {secret: "", serverName: tidemark, mode: require}

# Only processes with this token can join. A running cluster without one needs `optional` first.
joinToken:
  create: true               # Kubernetes makes it, unless there is `secret`
  secret: ""                 # a Secret with `token`, at least 16 characters
  optional: false

# Users: a Secret with web.yaml (docs/how-to/security.md) and the files that it names. Set https if it has a tls_server_config,
# which must admit Kubernetes' probes without a certificate.
web: {secret: "", https: false}

# Each ingester has a part of the data on its own volume. If you lower `replicas`, the data is moved first (docs/how-to/kubernetes-operations.md).
ingester:
  replicas: 3                # at least config.cluster.replication_factor, which is 3 by default
  drainTimeoutSeconds: 86400 # how long a pod that is removed may go on moving its data
  persistence:               # To change it later, see docs/how-to/kubernetes-operations.md.
    size: 50Gi
    storageClass: ""         # default: that of the Kubernetes cluster
    annotations: {}
  resources: {requests: {cpu: "1", memory: 4Gi}, limits: {memory: 4Gi}}
  spread: ScheduleAnyway     # DoNotSchedule: never two pods of this role on one machine
  # The other roles have these keys, too.
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""
  initContainers: []
  extraContainers: []        # beside the container `tidemark`
  extraVolumes: []
  extraVolumeMounts: []      # of the container `tidemark`

# Accepts writes.
distributor:
  replicas: 3                # one for each zone
  # Senders write to a distributor in their own zone if there is one. With "" they write to any. Set that before Kubernetes 1.31.
  trafficDistribution: PreferClose
  autoscaling: {enabled: false, minReplicas: 3, maxReplicas: 10, targetCPUUtilizationPercentage: 70}
  resources: {requests: {cpu: 500m, memory: 512Mi}, limits: {memory: 1Gi}}
  spread: ScheduleAnyway

# Answers queries, and has the web application.
querier:
  replicas: 2
  autoscaling: {enabled: false, minReplicas: 2, maxReplicas: 10, targetCPUUtilizationPercentage: 70}
  resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {memory: 2Gi}}
  spread: ScheduleAnyway

# Merges blocks in a bucket or a shared directory. Without one the ingesters do this, and there is no compactor.
compactor:
  replicas: 1
  autoscaling: {enabled: false, minReplicas: 1, maxReplicas: 4, targetCPUUtilizationPercentage: 70}
  resources: {requests: {cpu: 500m, memory: 512Mi}, limits: {memory: 2Gi}}
  spread: ScheduleAnyway

# Evaluates rules, and sends alerts to config.ruler.alertmanagers.
ruler:
  replicas: 1
  autoscaling: {enabled: false, minReplicas: 1, maxReplicas: 4, targetCPUUtilizationPercentage: 70}
  resources: {requests: {cpu: 200m, memory: 512Mi}, limits: {memory: 1Gi}}
  spread: ScheduleAnyway

# Share the targets of prometheus.files.
scraper:
  replicas: 2
  # For samples that wait for the store. It needs 512Mi more than config.scraper.queue_disk_size.
  # The default storageClass is that of the ingesters.
  persistence: {size: 5Gi, storageClass: "", annotations: {}}
  autoscaling: {enabled: false, minReplicas: 2, maxReplicas: 6, targetCPUUtilizationPercentage: 70}
  resources: {requests: {cpu: 200m, memory: 512Mi}, limits: {memory: 2Gi}}
  spread: ScheduleAnyway

single:
  persistence: {size: 50Gi, storageClass: "", annotations: {}}
  resources: {requests: {cpu: "1", memory: 2Gi}, limits: {memory: 4Gi}}

# One host name for writes and queries. It needs web.secret, or its controller among the clients of networkPolicy.
ingress:
  enabled: false
  className: ""
  annotations: {}
  hosts: []                  # such as [metrics.example.org]
  tls: []                    # such as [{secretName: metrics-tls, hosts: [metrics.example.org]}]

# The same for the Gateway API.
httpRoute:
  enabled: false
  annotations: {}
  parentRefs: []             # such as [{name: public, namespace: gateways}]
  hostnames: []              # such as [metrics.example.org]

# For the Prometheus Operator. Its Prometheus is a client of networkPolicy.
serviceMonitor:
  enabled: false
  labels: {}                 # those by which your Prometheus selects ServiceMonitors
  interval: 30s
  endpoint: {}               # more keys of the endpoint, such as {authorization: {credentials: {name: token, key: token}}}

# Only clients reach HTTP and the receivers. With web.secret and no named clients, everybody reaches HTTP and OTLP.
networkPolicy:
  enabled: true
  namespaces: []             # clients besides the release's namespace, such as [monitoring]; ["*"] for all
  from: []                   # clients in place of the release's namespace, such as [{ipBlock: {cidr: 10.1.0.0/16}}]
  # Lets scrapers reach only the ingesters, the name server, and what `rules` allow. Add the targets, and the API server for discovery.
  scraperEgress:
    enabled: false
    rules: []                # such as [{to: [{namespaceSelector: {matchLabels: {scraped: "true"}}}]}]

serviceAccount:
  create: true
  name: ""                   # default: the name of the release, or `default` without `create`
  annotations: {}

# For all pods.
env: []                      # such as [{name: TZ, value: UTC}]
envFrom: []                  # such as [{secretRef: {name: more}}]
volumes: []                  # such as [{name: passwords, secret: {secretName: passwords}}]
volumeMounts: []             # such as [{name: passwords, mountPath: /etc/passwords, readOnly: true}]
podLabels: {}
# Set a key to null to leave it to the platform. On OpenShift, these are runAsUser, runAsGroup and fsGroup.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# More objects of the release, such as an ExternalSecret. Each is a mapping, or a text that is rendered as a template.
extraObjects: []

# `helm test` checks the cluster, and writes and reads one sample of `tenant`. With users, the latter needs a Secret with http.yaml,
# as for `tidemark smoke-test --http-config-file`.
test: {secret: "", tenant: helm-test}
