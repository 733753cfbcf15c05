# All configuration keys of Tidemark with their defaults. Every key is optional, and so is the file:
#   tidemark run --config FILE
# To check a file without starting Tidemark:
#   tidemark check-config FILE
# Durations have the form 90s, 5m, 2h, 15d, 13mo or 1y. Sizes have the form 4096, 64MiB or 2GiB.

# The data directory. Only one process can use it at a time.
data_dir: data

# The roles of this process: ingester, distributor, querier, compactor, ruler, several of them with commas, or all. Anything but all needs a cluster (see below).
role: all

# In a cluster, all processes share the keys marked with *. A new cluster takes them from its first seed. Afterwards `tidemark cluster set` changes them.

# * The number of shards. It cannot change once the data directory or the cluster is in use.
shards: 4                    # in a cluster 16; use at least as many as the cluster will ever have ingesters

# * Older samples are rejected and deleted. 0 keeps all samples. A change deletes existing data only after an hour.
retention: 0s
# * If the blocks of a tenant are larger in total, the oldest are deleted. 0 means no limit.
retention_bytes: 0
# * Series that are kept for a shorter or longer time than the others (retention.md, "Retention by selector"). Example:
#   retention_selectors:
#     - {match: '{__name__=~"debug_.*"}', retention: 3d}
retention_selectors: []

# * After an upgrade, new formats are written when all processes have run the new version for this long. Until then the upgrade can be undone.
format_after: 1d

# Rules that change the labels of series or drop them before they are stored, as in Prometheus' remote_write. Example:
#   write_relabel_configs:
#     - {source_labels: [__name__], regex: "go_.*", action: drop}
#     - {regex: pod_uid, action: labeldrop}
write_relabel_configs: []

# Two or more Prometheus servers that scrape the same targets write each series together (sending-data.md, "HA deduplication").
ha:
  replica_label: ""          # the label by which they differ, such as __replica__; it is not stored. "" means that no series are merged
  cluster_label: ""          # only series with this label are merged, such as cluster; "" means all with the replica label

log:
  level: info        # debug, info, warn, error
  format: logfmt     # logfmt, json

http:
  listen: ":9009"            # HOST:PORT; an empty host means all addresses
  threads: 1                 # event loops; other threads process the requests
  connections_max: 16384     # further connections are closed
  idle_timeout: 5m           # connections without traffic are closed after this time
  request_timeout: 1m        # the time in which a request must arrive completely
  drain_time: 0s             # after SIGTERM, requests are accepted for this long while /-/ready returns 503; in a cluster 2s
  admin: local               # who may delete, compact and reload: off (nobody), local (this machine) or on (everybody)
  # web_config_file: /etc/tidemark/web.yaml   # certificates, users and their rights (docs/security.md); read again when it changes
  tenant_required: false     # refuses requests without X-Scope-OrgID instead of taking them for the tenant `anonymous`
  # cors_origins: "https://dash.example, http://localhost:3000"   # websites that may read and write from a browser; * means all
  status_flags: false        # enables /api/v1/status/flags; some versions of Grafana then treat Tidemark as Thanos

write:
  body_bytes_max: 16MiB          # compressed size of a request
  decoded_bytes_max: 64MiB       # decompressed size of a request
  in_flight_bytes_max: 256MiB    # total size of all requests in memory
  labels_per_series_max: 64
  label_name_bytes_max: 1024
  label_value_bytes_max: 4096

# How OpenTelemetry metrics become series. The keys are those of Prometheus, except delta. Give all distributors of a cluster the same.
otlp:
  translation_strategy: UnderscoreEscapingWithSuffixes   # or UnderscoreEscapingWithoutSuffixes, NoUTF8EscapingWithSuffixes, NoTranslation
  # promote_resource_attributes: [service.name, k8s.namespace.name]   # resource attributes that become labels of every series; default: none
  promote_all_resource_attributes: false       # all of them do
  # ignore_resource_attributes: [process.pid]  # except these
  keep_identifying_resource_attributes: false  # target_info also has service.name, service.namespace and service.instance.id
  promote_scope_metadata: false                # name, version and attributes of the instrumentation scope become labels otel_scope_…
  convert_histograms_to_nhcb: false            # histograms become native histograms with custom buckets
  delta: refuse                                # what becomes of points with delta temporality: refuse, cumulative (they are added up) or native (stored as they are)
  # grpc_listen: ":4317"                       # also receives OpenTelemetry metrics by gRPC; default: off

query:
  timeout: 2m                # longer queries fail
  lookback: 5m               # maximum age of the newest sample in an instant vector
  max_source_resolution: 0s  # allows downsampled data up to this row length: 5m, 1h or auto; 0s means exact results
  # concurrent_max: 4        # running queries of a tenant; others wait; default: twice the number of cores
  # threads: 2               # for one query; default: the number of cores
  memory_bytes_max: 1GiB     # for one query
  # total_memory_bytes_max: 2GiB   # for all queries; default: a quarter of the machine's memory
  # cache_bytes_max: 128MiB  # results of queries, which later queries use again; default: a 64th of the machine's memory; 0 means none
  samples_max: 0             # samples that a query may read; 0 means no limit
  series_max: 0              # series that a query may select; 0 means no limit
  slow: 10s                  # queries that take longer are logged; 0s means none
  use_start_timestamps: false  # rate, increase, irate and resets use start timestamps (promql.md); set it alike for queriers and rulers

limits:                      # *
  tenants_max: 10000
  series_per_tenant_max: 0   # series in memory; 0 means no limit
  series_per_metric_max: 0   # the same for each metric of a tenant
  samples_per_s_max: 0       # samples per second of each tenant; 0 means no limit
  samples_burst_max: 0       # how many of them may come at once; 0 means those of 10 s
  exemplars_per_tenant_max: 100000
  ahead_max: 10m             # how far in the future a sample may be; 0s means no limit
  query_range_max: 0s        # longest time that a query reads, such as 90d; 0s means no limit
  blocked_queries: []        # queries that are refused, such as [{pattern: "topk.*", regex: true}]
  # tenants:                 # tenants with their own limits; other values are as above. 0 means no limit
  #   - name: team-a
  #     retention: 1y
  #     retention_5m: 3y
  #     retention_1h: 10y
  #     retention_bytes: 50GiB
  #     retention_selectors: [{match: '{env="dev"}', retention: 7d}]   # instead of those for all tenants
  #     series_max: 5000000              # instead of series_per_tenant_max
  #     series_per_metric_max: 100000
  #     samples_per_s_max: 200000
  #     samples_burst_max: 2000000
  #     labels_per_series_max: 100       # these three: default and 0 mean the value under write
  #     label_name_bytes_max: 1024
  #     label_value_bytes_max: 16384
  #     query_memory_bytes_max: 256MiB   # these five: default is the value under query
  #     query_samples_max: 50000000
  #     query_series_max: 100000
  #     query_concurrent_max: 2
  #     query_threads: 1
  #     query_range_max: 90d
  #     blocked_queries: [{pattern: "topk.*", regex: true}]   # instead of those for all tenants
  #     write_relabel_configs: [{regex: pod_uid, action: labeldrop}]   # applied after those for all tenants
  #     ha: {replica_label: prometheus_replica}   # instead of that for all tenants

metrics:
  interval: 15s              # how often this process stores its own metrics in the tenant _tidemark; 0s means never

tracing:
  # endpoint: http://localhost:4318   # a collector of OpenTelemetry (OTLP/HTTP) that gets spans of writes and queries; default: none
  sample_percent: 1          # how many requests begin a trace, if they have no header traceparent

storage:
  checkpoint_log_bytes: 64MiB    # a shard writes a checkpoint when its log has grown by this much
  disk_free_bytes_min: 256MiB    # with less free space, writes get 503 and queries still work
  copy_bytes_per_s: 32MiB        # how fast an ingester copies missing blocks from others, and reads its own to find damage
  # memory_bytes_max: 8GiB       # with more resident memory, writes get 503; default: 85 % of the machine's memory

# * Old samples are moved from memory to immutable blocks, where they need a tenth of the space.
blocks:
  # store: data/blocks           # a directory, s3://BUCKET/PREFIX, or none to keep all samples in memory. Default: blocks in data_dir.
                                 # In a cluster the default is `cluster`: each ingester keeps the blocks of its shards in its data_dir.
                                 # If you change it, blocks are copied into the new store (storage.md, "Migrating to another object store")
  after: 1h                      # samples leave memory this long after the end of their two-hour partition
  cache_bytes_max: 256MiB        # for this process: pages of blocks that queries have read
  # compaction_concurrency: 2    # for this process: shards that are compacted at a time, up to 16; default: the number of cores, or half of a CPU quota
  # merge_bytes_per_s: 4MiB      # for this process: limits the speed of all merges together; default: no limit
  downsample: false              # adds rows of 5 minutes and of an hour to each fortnight of samples
  # retention_5m: 2y             # how long these rows are kept; default: like samples; 0 means no limit
  # retention_1h: 10y
  # s3:                          # default: the AWS_* environment variables, or the role of the pod or machine. The access keys apply to this process only and are never shared
  #   endpoint: https://s3.example.org
  #   region: eu-central-1
  #   access_key: "..."
  #   secret_key: "..."
  #   path_style: false          # true puts the bucket into the path, which many servers other than Amazon's need

# Recording and alerting rules, in files of Prometheus' form (rules.md, "Recording and alerting rules").
ruler:
  rule_files: []               # paths, which may have * and ?
  slo_files: []                # paths of files with objectives (slos.md)
  alertmanagers: []            # such as ["http://alertmanager:9093"], or with discovery, TLS and passwords as in Prometheus; each gets every alert
  evaluation_interval: 1m      # for groups that do not set their own, and the default step of subqueries
  query_offset: 0s             # how long before its moment a group reads the data
  wait_max: 10s                # longest time to wait for samples that usually come late
  repair_past: 1d              # recording rules are computed again for late samples, and new objectives are backfilled, so far back
  outage_grace_period: 5m      # longest time that alerts wait for senders after an outage
  resend_delay: 1m             # a firing alert is sent again after this time
  external_url: ""             # the address under which people reach this page, for links in alerts; default: that of http.listen
  external_labels: {}          # added to alerts that lack them, such as {region: eu}
  alert_relabel_configs: []    # change or drop alerts before they are sent, as in Prometheus
  tenant: anonymous            # whose data the rules read and write

# Makes this process part of a cluster.
# cluster:
#   seeds: ["10.0.0.1:9095", "10.0.0.2:9095", "10.0.0.3:9095"]   # HOST:PORT of some ingesters. They create a new cluster
#   listen: ":9095"              # address of an ingester's RPC server
#   stream_port: 0               # a second port of an ingester, for its data streams; 0: any free port
#   advertise: "10.0.0.1:9095"   # the address at which others reach this ingester; default: listen, if it has a host
#   zone: ""                     # replicas of a shard are distributed over zones
#   replication: 3               # * replicas of each shard: 1, 3 or 5
#   dead_after: 5m               # replicas of an ingester are replaced after this time without contact; 0 means never
#   moves_max: 8                 # shards whose replicas are moved at a time
#   node_moves_max: 2            # the same for one ingester
#   # tls:                         # PEM files for mutual TLS between all processes. They are read again when they change
#   #   ca: ca.pem                 # the authority that signed the certificates
#   #   cert: this.pem
#   #   key: this.key
#   #   server_name: tidemark      # the name in the ingesters' certificates; default: the address
#   #   client_names:              # what the holders of certificates may do, by the names in these; default: everything
#   #     ingester: [node.example]       # join the cluster and have replicas
#   #     operator: [admin.example]      # change it: tidemark cluster
#   #     other: [reader.example]        # write and read: distributors, queriers, compactors, rulers
#   # join_token_file: /etc/tidemark/token   # a secret that all processes share; others are refused
