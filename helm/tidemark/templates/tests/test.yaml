{{- /* A pod for each command, because `helm test --logs` reads only pods with one container. They stay, so that their logs can be read. */ -}}
{{- $name := include "tidemark.fullname" . }}
{{- $cluster := eq .Values.mode "cluster" }}
{{- $pods := dict }}
{{- if $cluster }}
{{- $_ := set $pods "cluster" (include "tidemark.clusterCommand" (dict "root" . "args" (list "status" "--wait" "--timeout=3m"))) }}
{{- end }}
{{- if or .Values.test.secret (not .Values.web.secret) }}
{{- $url := printf "%s://%s%%s:9009" (ternary "https" "http" .Values.web.https) $name }}
{{- $args := list "smoke-test" (printf "--tenant=%s" .Values.test.tenant) "--timeout=30s" }}
{{- $args = append $args (print "--url=" (printf $url (ternary "-distributor" "" $cluster))) }}
{{- $args = append $args (print "--query-url=" (printf $url (ternary "-querier" "" $cluster))) }}
{{- $files := dict }}
{{- with .Values.test.secret }}
{{- $args = append $args "--http-config-file=/etc/tidemark/test/http.yaml" }}
{{- $_ := set $files "test" (dict "secret" (dict "secretName" .)) }}
{{- end }}
{{- $_ := set $pods "write-and-read" (include "tidemark.command" (dict "root" . "args" $args "files" $files)) }}
{{- end }}
{{- range $test, $spec := $pods }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test-{{ $test }}
  labels:
    # Those of the release, so that a network policy lets the pod reach the ingesters.
    {{- include "tidemark.labels" $ | nindent 4 }}
    app.kubernetes.io/component: test
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
    {{- if eq $test "cluster" }}{{ include "tidemark.clusterAnnotation" $ | nindent 4 }}{{ end }}
spec: {{- $spec | nindent 2 }}
{{- end }}
