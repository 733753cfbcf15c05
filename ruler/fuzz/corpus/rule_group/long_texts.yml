name: g
rules:
- alert: A
  expr: vector(1)
  annotations:
    a: '{{ printf "%999999d" 1 }}'
    b: '{{ define "a" }}{{ template "a" }}{{ end }}{{ template "a" }}'
