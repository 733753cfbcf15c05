{{- /* The configuration: what the chart's values say, and above it the value `config`. */ -}}
{{- define "tidemark.config" -}}
{{- $config := dict "http" (dict "listen" ":9009") -}}
{{- if eq .Values.mode "cluster" -}}
  {{- /* The first ingesters, as many as there are replicas of a shard: any of them knows all others. */ -}}
  {{- $seeds := include "tidemark.addresses" (list . (include "tidemark.replication" .)) -}}
  {{- $cluster := dict "seeds" (splitList "," $seeds) "tcp_port" 9096 -}}
  {{- if .Values.tls.secret -}}
    {{- $tls := dict "ca_file" "/etc/tidemark/tls/ca.crt" "cert_file" "/etc/tidemark/tls/tls.crt" "key_file" "/etc/tidemark/tls/tls.key" -}}
    {{- $_ := set $cluster "tls" (merge $tls (dict "server_name" .Values.tls.serverName "mode" .Values.tls.mode)) -}}
  {{- end -}}
  {{- if or .Values.joinToken.secret .Values.joinToken.create -}}
    {{- $_ := set $cluster "join_token_file" "/etc/tidemark/join/token" -}}
    {{- $_ := set $cluster "join_token_optional" .Values.joinToken.optional -}}
  {{- end -}}
  {{- /* A pod that stops gets requests until all nodes know of it. */ -}}
  {{- $_ := set $config.http "shutdown_delay" "10s" -}}
  {{- $_ := set $config "cluster" $cluster -}}
{{- end -}}
{{- if .Values.web.secret -}}
  {{- $_ := set $config.http "web_config_file" "/etc/tidemark/web/web.yaml" -}}
{{- end -}}
{{- if .Values.rules }}{{ $_ := set $config "ruler" (dict "rule_files" (list "/etc/tidemark/rules/*")) }}{{ end -}}
{{- $s3 := dict -}}
{{- with .Values.s3 -}}
  {{- $_ := set $s3 "path_style" .pathStyle -}}
  {{- with .endpoint }}{{ $_ := set $s3 "endpoint" . }}{{ end -}}
  {{- with .region }}{{ $_ := set $s3 "region" . }}{{ end -}}
  {{- if .bucket -}}
    {{- $_ := set $config "blocks" (dict "store" (printf "s3://%s/%s" .bucket .prefix | trimSuffix "/") "s3" $s3) -}}
  {{- end -}}
{{- end -}}
{{- with .Values.backup }}{{ if .store -}}
  {{- $_ := set $config "backup" (set (deepCopy .) "s3" (deepCopy $s3)) -}}
{{- end }}{{ end -}}
{{- mergeOverwrite $config (deepCopy .Values.config) | toYaml -}}
{{- end }}

{{- define "tidemark.replication" -}}
{{ dig "cluster" "replication_factor" 3 .Values.config }}
{{- end }}

{{- /* "true" if the blocks are where compactors must merge them. */ -}}
{{- define "tidemark.compactors" -}}
{{- $store := dig "blocks" "store" "cluster" (include "tidemark.config" . | fromYaml) -}}
{{- if not (has $store (list "cluster" "none")) }}true{{ end -}}
{{- end }}

{{- /* The optional ports of distributors, as a mapping from their names to port and protocol. */ -}}
{{- define "tidemark.receiverPorts" -}}
{{- range list (list "otlp-grpc" "TCP" "otlp" "grpc_listen") (list "jaeger-compact" "UDP" "jaeger" "thrift_compact_listen") (list "jaeger-binary" "UDP" "jaeger" "thrift_binary_listen") }}
{{- $port := dig (index . 2) (index . 3) "" $.Values.config | regexFind "[0-9]+$" }}
{{- if $port }}
{{ index . 0 }}: {port: {{ $port }}, protocol: {{ index . 1 }}}
{{- end }}
{{- end }}
{{- end }}

{{- /* The global scrape interval of the scrapers, if the values have it. */ -}}
{{- define "tidemark.scrapeInterval" -}}
{{- $file := get (.Values.prometheus.files | default dict) "prometheus.yml" | default dict -}}
{{- if kindIs "string" $file }}{{ $file = fromYaml $file }}{{ end -}}
{{- ($file.global).scrape_interval | default (.Values.operator.spec).scrapeInterval | default "" -}}
{{- end }}
