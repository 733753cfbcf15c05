name: g
interval: 30s
limit: 5
labels: {team: '{{ $labels.job | title }}'}
rules:
- &disk
  alert: Disk
  expr: used{mount=~"/(var|srv).+x"} > 0.8
  for: 1m
  annotations:
    text: '{{ range $k, $v := $labels }}{{ printf "%s=%q" $k $v }}{{ end }} {{ humanize $value }}'
- <<: *disk
  labels:
- {record: a, expr: "sum by (job) (rate(b[5m]))"}
