name: g
rules:
- alert: A
  expr: sum by (a) (rate({a="b"} |~ "x.*y" | json [5m])) > 1
  annotations: {lines: '{{ logs 3 }}'}
