# An example configuration. docs/reference/configuration.md lists all keys with their defaults.
#   tidemark check-config FILE        validates a file
#   tidemark run --config.file FILE   starts Tidemark with it

data_dir: data

# Older samples are deleted. The default, 0s, keeps them forever.
retention: 0s
# retention_selectors:
#   - {match: '{__name__=~"debug_.*"}', retention: 3d}

# write_relabel_configs:
#   - {source_labels: [__name__], regex: "go_.*", action: drop}

# The label in which the replicas of a Prometheus HA pair differ, if it is not __replica__.
# ha:
#   replica_label: prometheus_replica

log:
  level: info

# Without users, only this machine is served.
# http:
#   web_config_file: /etc/tidemark/web.yaml   # TLS, users and permissions

query:
  timeout: 2m
  lookback_delta: 5m
  log_queries_longer_than: 10s

limits:
  max_global_series_per_user: 0   # 0 means no limit
  ingestion_rate: 0
  tenants:
    - name: team-a
      retention: 1y
      max_global_series_per_user: 5000000
      ingestion_rate: 200000
      max_total_query_length: 90d

blocks:
  downsample: false
  # store: s3://bucket/prefix     # default: the directory blocks in data_dir
  # s3:
  #   endpoint: https://s3.example.org
  #   region: eu-central-1

ruler:
  rule_files: []                  # such as [rules/*.yml]
  alertmanagers: []               # such as ["http://alertmanager:9093"]
  evaluation_interval: 1m

# Makes this process part of a cluster.
# cluster:
#   seeds: ["10.0.0.1:9095", "10.0.0.2:9095", "10.0.0.3:9095"]
#   advertise: "10.0.0.1:9095"
#   join_token_file: /etc/tidemark/token
#   zone: zone-a
#   replication_factor: 3
