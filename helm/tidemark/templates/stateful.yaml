{{- $role := ternary "single" "ingester" (eq .Values.mode "single") }}
{{- $settings := index .Values $role }}
{{- $name := include "tidemark.statefulSet" . }}
{{- if eq $role "ingester" }}
{{- if lt (int .Values.ingester.replicas) (include "tidemark.replication" . | int) }}
{{- fail (printf "ingester.replicas must be at least config.cluster.replication_factor, which is %s" (include "tidemark.replication" .)) }}
{{- end }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "tidemark.labels" . | nindent 4 }}
    app.kubernetes.io/component: {{ $role }}
spec:
  {{- if eq $role "ingester" }}
  clusterIP: None
  # A name must lead to an ingester before it is ready: that is how the first ones find each other.
  publishNotReadyAddresses: true
  {{- end }}
  selector: {{- include "tidemark.release" . | nindent 4 }}
    app.kubernetes.io/component: {{ $role }}
  ports:
    - {name: http, port: 9009, targetPort: http}
    {{- if eq $role "ingester" }}
    - {name: rpc, port: 9095, targetPort: rpc}
    {{- else }}
    {{- range $portName, $receiver := include "tidemark.receiverPorts" . | fromYaml }}
    - {name: {{ $portName }}, port: {{ $receiver.port }}, targetPort: {{ $portName }}, protocol: {{ $receiver.protocol }}}
    {{- end }}
    {{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "tidemark.labels" . | nindent 4 }}
    app.kubernetes.io/component: {{ $role }}
spec:
  serviceName: {{ $name }}
  replicas: {{ if eq $role "single" }}1{{ else }}{{ $settings.replicas }}{{ end }}
  # All start at once, because the first ones wait for each other. A new version still replaces one after the other.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "tidemark.release" . | nindent 6 }}
      app.kubernetes.io/component: {{ $role }}
  template: {{- include "tidemark.pod" (dict "root" . "role" $role) | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
        {{- with $settings.persistence.annotations }}
        annotations: {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $settings.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ $settings.persistence.size }}}}
