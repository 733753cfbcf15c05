{{- if eq .Values.mode "cluster" }}
{{- $roles := list "ingester" "distributor" "querier" "ruler" }}
{{- if include "tidemark.scrapes" . }}{{ $roles = append $roles "scraper" }}{{ end }}
{{- range $role := $roles }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "tidemark.fullname" $ }}-{{ $role }}
  labels: {{- include "tidemark.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $role }}
spec:
  # An ingester that has lost its disk counts as unavailable until it has copied its blocks.
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "tidemark.release" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $role }}
{{- end }}
{{- end }}
