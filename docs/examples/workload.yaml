# A workload profile: see ../workload-profiles.md.
format: 1
retention: 90d
churn_per_hour: 0.05
jobs:
  - targets: 2000
    interval: 30s
    labels: {job: {values: 40, bytes: 12}, namespace: {values: 8}, pod: {values: 2000, bytes: 28}}
    metrics:
      - {name: up, kind: constant}
      - {name: process_resident_memory_bytes, kind: gauge, changes: 0.8, step: 400000}
      - name: http_requests_total
        kind: counter
        series: 80
        changes: 0.4
        labels: {code: {values: 4, bytes: 3}, handler: {values: 20, bytes: 16}}
      - name: http_request_duration_seconds
        kind: native_histogram
        series: 20
        buckets: 25
        labels: {handler: {values: 20, bytes: 16}}
