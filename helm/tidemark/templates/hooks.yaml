{{- /* Jobs that keep the quorum. If one fails, Helm changes nothing. */ -}}
{{- if eq .Values.mode "cluster" }}
{{- $name := printf "%s-ingester" (include "tidemark.fullname" .) }}
{{- $jobs := dict }}

{{- /* A rollback runs the hooks that were rendered with its target, when the later number of ingesters was unknown. So the job names those
that stay. An upgrade that removes none does without it, and therefore also works on a cluster that is down. */}}
{{- $drain := list "drain" (printf "%s-*.%s:9095" $name $name) (printf "--except=%s" (include "tidemark.addresses" (list . .Values.ingester.replicas))) }}
{{- $removes := include "tidemark.removed" . | fromJsonArray }}
{{- $_ := set $jobs "drain" (dict "hook" (ternary "pre-rollback" "pre-rollback,pre-upgrade" (empty $removes)) "args" (concat $drain (list "--wait" "--timeout=1d"))) }}

{{- if include "tidemark.restartsBesideFailure" . }}
{{- $_ := set $jobs "wait-until-stable" (dict "hook" "pre-upgrade" "args" (list "status" "--wait" "--timeout=1h")) }}
{{- end }}

{{- range $component, $job := $jobs }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "tidemark.fullname" $ }}-{{ $component }}
  labels: {{- include "tidemark.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $component }}
  annotations:
    helm.sh/hook: {{ $job.hook }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{- include "tidemark.release" $ | nindent 8 }}
        app.kubernetes.io/component: {{ $component }}
      annotations: {{- include "tidemark.clusterAnnotation" $ | nindent 8 }}
    spec: {{- include "tidemark.clusterCommand" (dict "root" $ "args" $job.args) | nindent 6 }}
{{- end }}
{{- end }}
