# Each service has its own error budgets. Tickets are off: with an hour of history they would only repeat the pages.
service: shop
slos:
  - name: availability
    objective: 99.9
    by: [service]
    total: http_requests_total
    errors: http_requests_total{status=~"5.."}
    alerting: {name: AvailabilityBudgetBurn, labels: {severity: critical}, ticket_alert: {disable: true}}
  - name: latency
    objective: 99
    by: [service]
    latency: http_request_duration_seconds
    below: 200ms
    alerting: {name: LatencyBudgetBurn, labels: {severity: warning}, ticket_alert: {disable: true}}
