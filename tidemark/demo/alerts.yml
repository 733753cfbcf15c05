# Alerts like those of docs/examples/alerts.yml, for each service. They wait 30 seconds instead of 5 minutes, so that the demo soon shows them.
groups:
  - name: shop
    rules:
      - alert: HighErrorRate
        expr: sum by (service, environment) (rate(http_requests_total{status=~"5.."}[5m])) / sum by (service, environment) (rate(http_requests_total[5m])) > 0.03
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.service }} failed in the last 5 minutes."

      - alert: HighLatency
        expr: histogram_quantile(0.99, sum by (service, environment, le) (rate(http_request_duration_seconds_bucket[5m]))) > 1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "The 99th percentile of the latency of {{ $labels.service }} is {{ $value | humanizeDuration }}."

      - alert: PodCrashLooping
        expr: rate(kube_pod_container_status_restarts_total[15m]) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "A pod of {{ $labels.service }} keeps restarting."

      - alert: HighMemoryUsage
        expr: container_memory_usage_bytes / (container_spec_memory_limit_bytes > 0) > 0.9
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} uses {{ $value | humanizePercentage }} of its memory limit."

      - alert: SLOBreach
        expr: slo:period_error_budget_remaining:ratio{sloth_slo="availability"} < 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.service }} has spent its error budget for availability."
