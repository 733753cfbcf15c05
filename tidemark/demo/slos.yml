# Five services have error budgets. traffic_slo_history() writes their past week.
service: shop
window: 7d
slos:
  - name: availability
    objective: 99.5
    by: [service, environment]
    total: http_requests_total{environment="production", service=~"frontend|mobile-api|checkout|payment|search"}
    errors: http_requests_total{environment="production", service=~"frontend|mobile-api|checkout|payment|search", status=~"5.."}
    alerting: {name: AvailabilityBudgetBurn, labels: {severity: critical}, ticket_alert: {disable: true}}
  - name: latency
    objective: 99
    by: [service, environment]
    latency: http_request_duration_seconds{environment="production", service=~"frontend|mobile-api|checkout|payment|search"}
    below: 200ms
    alerting: {name: LatencyBudgetBurn, labels: {severity: warning}, ticket_alert: {disable: true}}
