{{- if eq .Values.mode "cluster" }}
{{- $roles := list "distributor" "querier" "ruler" }}
{{- if include "tidemark.compactors" . }}{{ $roles = append $roles "compactor" }}{{ end }}
{{- if include "tidemark.scrapes" . }}{{ $roles = append $roles "scraper" }}{{ end }}
{{- range $role := $roles }}
{{- $settings := index $.Values $role }}
{{- $name := printf "%s-%s" (include "tidemark.fullname" $) $role }}
{{- /* The samples that a scraper could not write yet have to outlive its pod. */}}
{{- $kind := ternary "StatefulSet" "Deployment" (eq $role "scraper") }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "tidemark.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $role }}
spec:
  {{- with $settings.trafficDistribution }}
  trafficDistribution: {{ . }}
  {{- end }}
  selector: {{- include "tidemark.release" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $role }}
  ports:
    - {name: http, port: 9009, targetPort: http}
    {{- if eq $role "distributor" }}
    {{- range $portName, $receiver := include "tidemark.receiverPorts" $ | fromYaml }}
    - {name: {{ $portName }}, port: {{ $receiver.port }}, targetPort: {{ $portName }}, protocol: {{ $receiver.protocol }}}
    {{- end }}
    {{- end }}
---
apiVersion: apps/v1
kind: {{ $kind }}
metadata:
  name: {{ $name }}
  labels: {{- include "tidemark.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $role }}
spec:
  {{- if not $settings.autoscaling.enabled }}
  replicas: {{ $settings.replicas }}
  {{- end }}
  selector:
    matchLabels: {{- include "tidemark.release" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $role }}
  template: {{- include "tidemark.pod" (dict "root" $ "role" $role) | nindent 4 }}
  {{- if eq $role "scraper" }}
  {{- $persistence := $settings.persistence }}
  serviceName: {{ $name }}
  podManagementPolicy: Parallel
  volumeClaimTemplates:
    - metadata:
        name: data
        {{- with $persistence.annotations }}
        annotations: {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $persistence.storageClass | default $.Values.ingester.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ $persistence.size }}}}
  {{- end }}
{{- if $settings.autoscaling.enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}
  labels: {{- include "tidemark.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $role }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: {{ $kind }}, name: {{ $name }}}
  minReplicas: {{ $settings.autoscaling.minReplicas }}
  maxReplicas: {{ $settings.autoscaling.maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ $settings.autoscaling.targetCPUUtilizationPercentage }}}
{{- end }}
{{- end }}
{{- end }}
