{{- $name := include "tidemark.fullname" . }}
{{- $single := eq .Values.mode "single" }}
{{- $writePaths := list "/api/v1/write" "/api/v1/push" "/api/v1/otlp" "/otlp" "/v1/metrics" "/api/v1/import" "/metrics/job" "/write" "/api/v2/write" "/loki/api/v1/push" "/api/prom/push" "/v1/logs" "/v1/traces" "/api/v2/spans" "/elasticsearch" "/_bulk" "/ping" "/health" "/api/v1/status/senders" }}
{{- $policy := .Values.networkPolicy }}
{{- $namesClients := or $policy.namespaces $policy.from }}
{{- if and (or .Values.ingress.enabled .Values.httpRoute.enabled) (not .Values.web.secret) (not $namesClients) }}
{{- fail "without users, an Ingress or HTTPRoute lets everybody who reaches it read, change and delete all data: set web.secret, or, if the proxy admits only whom you trust, name its namespace in networkPolicy.namespaces" }}
{{- end }}
{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "tidemark.serviceAccount" . }}
  labels: {{- include "tidemark.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- if $policy.enabled }}
{{- $receivers := include "tidemark.receiverPorts" . | fromYaml }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "tidemark.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "tidemark.release" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Pods of this release reach every port.
    - from:
        - podSelector:
            matchLabels: {{- include "tidemark.release" . | nindent 14 }}
    # The clients, which by default are the pods of this namespace.
    - from:
        {{- toYaml ($policy.from | default (list (dict "podSelector" dict))) | nindent 8 }}
        {{- range $policy.namespaces }}
        - namespaceSelector: {{ if eq . "*" }}{}{{ else }}{matchLabels: {kubernetes.io/metadata.name: {{ quote . }}}}{{ end }}
        {{- end }}
      ports:
        - {port: http}
        {{- range $portName, $receiver := $receivers }}
        - {port: {{ $portName }}, protocol: {{ $receiver.protocol }}}
        {{- end }}
    {{- if and .Values.web.secret (not $namesClients) }}
    # Everybody reaches the ports that ask for credentials. Jaeger's UDP ports cannot do that.
    - ports:
        - {port: http}
        {{- if hasKey $receivers "otlp-grpc" }}
        - {port: otlp-grpc}
        {{- end }}
    {{- end }}
{{- end }}
{{- if and .Values.networkPolicy.scraperEgress.enabled (include "tidemark.scrapes" .) }}
{{- if $single }}{{ fail "networkPolicy.scraperEgress needs a cluster, in which the scrapers have their own pods" }}{{ end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-scraper
  labels: {{- include "tidemark.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "tidemark.release" . | nindent 6 }}
      app.kubernetes.io/component: scraper
  policyTypes: [Egress]
  egress:
    - to:
        - podSelector:
            matchLabels: {{- include "tidemark.release" . | nindent 14 }}
              app.kubernetes.io/component: ingester
      ports: [{port: rpc}, {port: streams}]
    # The name server. That of OpenShift has the port 5353.
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}, {port: 5353, protocol: UDP}, {port: 5353, protocol: TCP}]
    {{- with .Values.networkPolicy.scraperEgress.rules }}{{ toYaml . | nindent 4 }}{{ end }}
{{- end }}
{{- if .Values.httpRoute.enabled }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: {{ $name }}
  labels: {{- include "tidemark.labels" . | nindent 4 }}
  {{- with .Values.httpRoute.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- if not .Values.httpRoute.parentRefs }}{{ fail "httpRoute.parentRefs must name a Gateway" }}{{ end }}
  parentRefs: {{- toYaml .Values.httpRoute.parentRefs | nindent 4 }}
  {{- with .Values.httpRoute.hostnames }}
  hostnames: {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    {{- /* Before version 1.2 of the Gateway API, a rule has at most eight matches. */}}
    {{- range ternary list (chunk 8 $writePaths) $single }}
    - matches:
        {{- range . }}
        - {path: {type: PathPrefix, value: {{ . }}}}
        {{- end }}
      backendRefs: [{name: {{ $name }}-distributor, port: 9009}]
    {{- end }}
    - matches: [{path: {type: PathPrefix, value: /}}]
      backendRefs: [{name: {{ $name }}{{ if not $single }}-querier{{ end }}, port: 9009}]
{{- end }}
{{- if .Values.ingress.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name }}
  labels: {{- include "tidemark.labels" . | nindent 4 }}
  {{- with .Values.ingress.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with .Values.ingress.className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- with .Values.ingress.tls }}
  tls: {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    {{- range .Values.ingress.hosts }}
    - host: {{ . | quote }}
      http:
        paths:
          {{- if not $single }}
          {{- range $writePaths }}
          - {path: {{ . }}, pathType: Prefix, backend: {service: {name: {{ $name }}-distributor, port: {name: http}}}}
          {{- end }}
          {{- end }}
          - {path: /, pathType: Prefix, backend: {service: {name: {{ $name }}{{ if not $single }}-querier{{ end }}, port: {name: http}}}}
    {{- end }}
{{- end }}
{{- if .Values.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{- include "tidemark.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{- include "tidemark.release" . | nindent 6 }}
  endpoints:
    {{- $endpoint := dict "port" "http" "scheme" (ternary "https" "http" .Values.web.https) "interval" .Values.serviceMonitor.interval }}
    - {{- mergeOverwrite $endpoint .Values.serviceMonitor.endpoint | toYaml | nindent 6 }}
{{- end }}
