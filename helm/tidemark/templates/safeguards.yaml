{{- /* What protects the data when the values change. All of it also holds if the chart is only rendered (docs/reference/helm.md). */ -}}
{{- $name := include "tidemark.statefulSet" . }}
{{- /* The defaults of an older chart would leave the release without a join token and a network policy. */}}
{{- if not (and .Values.ingester.drainTimeoutSeconds (hasKey .Values.joinToken "create")) }}
{{- fail "the values lack defaults of this chart: upgrade with --reset-then-reuse-values in place of --reuse-values, in the steps of \"Upgrading from 0.4\" in docs/how-to/kubernetes-operations.md" }}
{{- end }}
# Every pod needs the key in this object, which Kubernetes does not let anybody change. So another `mode`, `nameOverride` or
# `fullnameOverride` fails, and starts no empty store in place of the one with the data.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "tidemark.installation" . }}
  labels: {{- include "tidemark.labels" . | nindent 4 }}
  annotations:
    # Argo CD then stops before it changes or prunes anything else.
    argocd.argoproj.io/sync-wave: "-1"
immutable: true
data:
  {{ $name }}: This StatefulSet has the data. Keep the mode and the names, or install another release and restore a backup into it.
{{- if eq .Values.mode "cluster" }}
---
# An ingester that is told to stop looks at its StatefulSet, to learn whether it will come back.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- include "tidemark.labels" . | nindent 4 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "tidemark.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "tidemark.serviceAccount" . }}, namespace: {{ .Release.Namespace }}}
{{- end }}
