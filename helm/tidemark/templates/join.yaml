{{- /* The join token. A template cannot make a secret that is the same each time, so Kubernetes makes it: it signs a token for a service
account, and puts it into the Secret. No pod runs as this account, and no role is bound to it. */ -}}
{{- $name := include "tidemark.ownJoinSecret" . }}
{{- if $name }}
{{- /* A new account would have another token than the pods that still run, so both objects outlast a rollback. */}}
{{- $keep := dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- include "tidemark.labels" . | nindent 4 }}
  annotations: {{- toYaml $keep | nindent 4 }}
    # Kubernetes deletes the Secret if it comes before its account.
    argocd.argoproj.io/sync-wave: "-1"
automountServiceAccountToken: false
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "tidemark.labels" . | nindent 4 }}
  annotations: {{- toYaml $keep | nindent 4 }}
    kubernetes.io/service-account.name: {{ $name }}
type: kubernetes.io/service-account-token
{{- else if eq .Values.mode "cluster" }}
{{- if not (or .Values.joinToken.secret .Values.tls.secret (.Values.config.cluster).join_token_file .Values.env .Values.envFrom) }}
{{- fail "a cluster needs a join token or TLS: set joinToken.create=true, joinToken.secret or tls.secret" }}
{{- end }}
{{- end }}
