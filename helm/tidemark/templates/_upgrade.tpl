{{- /* What an upgrade changes in the running release. Helm knows that only if it talks to Kubernetes. */ -}}

{{- /* The annotations of the StatefulSet, with which the next upgrade compares its own. */ -}}
{{- define "tidemark.annotations" -}}
{{- $role := ternary "single" "ingester" (eq .Values.mode "single") -}}
{{- $cluster := include "tidemark.config" . | fromYaml | dig "cluster" dict -}}
tidemark/replicas: {{ eq $role "single" | ternary 1 .Values.ingester.replicas | quote }}
tidemark/authentication: "tls={{ not (empty (dig "tls" "ca_file" "" $cluster)) }} joinToken={{ not (empty $cluster.join_token_file) }}"
checksum/persistence: {{ (index .Values $role).persistence | toJson | sha256sum }}
checksum/pod: {{ include "tidemark.pod" (dict "root" . "role" $role) | sha256sum }}
{{- end }}

{{- /* The running StatefulSet as JSON, or {}. */ -}}
{{- define "tidemark.running" -}}
{{- if .Release.IsUpgrade }}{{ lookup "apps/v1" "StatefulSet" .Release.Namespace (include "tidemark.statefulSet" .) | toJson }}{{ else }}{}{{ end -}}
{{- end }}

{{- /* "true" if the upgrade changes an annotation of the StatefulSet. Takes a list of the root and the key. */ -}}
{{- define "tidemark.changes" -}}
{{- $new := get (include "tidemark.annotations" (first .) | fromYaml) (last .) -}}
{{- if ne $new (include "tidemark.running" (first .) | fromJson | dig "metadata" "annotations" (last .) $new) }}true{{ end -}}
{{- end }}

{{- /* The ingesters that the upgrade removes, as a JSON array of their addresses. */ -}}
{{- define "tidemark.removed" -}}
{{- $running := include "tidemark.running" . | fromJson -}}
{{- /* The first number is 0 while they are stopped, and the second one does not know of `kubectl scale`. */ -}}
{{- $before := max (dig "spec" "replicas" 0 $running) (dig "metadata" "annotations" "tidemark/replicas" 0 $running) -}}
{{- if and (eq .Values.mode "cluster") (gt $before (int64 .Values.ingester.replicas)) -}}
{{ slice (include "tidemark.addresses" (list . $before) | splitList ",") (int .Values.ingester.replicas) | toJson }}
{{- else }}[]{{ end -}}
{{- end }}

{{- /* "true" if the upgrade would restart one ingester while another is down. Kubernetes replaces the pods from the last to the first, and
waits only for those that it has replaced. So the last one may be down, as it is after an upgrade that failed. */ -}}
{{- define "tidemark.restartsBesideFailure" -}}
{{- $running := include "tidemark.running" . | fromJson -}}
{{- $ready := dig "status" "readyReplicas" 0 $running | int -}}
{{- $replicas := dig "spec" "replicas" 0 $running | int -}}
{{- if and (gt $ready 0) (lt $ready $replicas) (not .Values.ingester.stopped) (include "tidemark.changes" (list . "checksum/pod")) -}}
  {{- $last := lookup "v1" "Pod" .Release.Namespace (printf "%s-%d" $running.metadata.name (sub $replicas 1)) -}}
  {{- $lastIsReady := dig "status" "containerStatuses" (list dict) $last | first | dig "ready" false -}}
  {{- if or $lastIsReady (lt (add1 $ready) $replicas) }}true{{ end -}}
{{- end -}}
{{- end }}

{{- /* Fails for changes that running pods cannot follow. Helm has changed nothing then. */ -}}
{{- define "tidemark.checkUpgrade" -}}
{{- $name := include "tidemark.statefulSet" . -}}
{{- $running := include "tidemark.running" . | fromJson -}}
{{- $isStopped := eq (dig "spec" "replicas" 1 $running | int) 0 -}}
{{- if and .Release.IsUpgrade (not $running) -}}
  {{- range lookup "apps/v1" "StatefulSet" .Release.Namespace "" | dig "items" list -}}
    {{- $labels := .metadata.labels | default dict -}}
    {{- if and (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) (regexMatch (printf "^%s-[0-9]" $.Chart.Name) (get $labels "helm.sh/chart")) -}}
      {{- fail (printf "the StatefulSet %s has the data, and would be replaced by an empty one named %s. Keep `mode`, `nameOverride` and `fullnameOverride`, or install another release and restore a backup into it" .metadata.name $name) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- if include "tidemark.changes" (list . "checksum/persistence") -}}
  {{- fail (printf "Kubernetes cannot change `persistence` of the StatefulSet %s. See \"Larger volumes\" in helm/README.md" $name) -}}
{{- end -}}
{{- if and (include "tidemark.changes" (list . "tidemark/authentication")) (not $isStopped) -}}
  {{- fail "ingesters with and without `tls.secret` or `joinToken.secret` cannot talk to each other. Stop them first with `ingester.stopped`: see \"Secrets\" in helm/README.md" -}}
{{- end -}}
{{- if and $isStopped (include "tidemark.removed" . | fromJsonArray) -}}
  {{- fail "stopped ingesters cannot be drained. Start all of them before you lower `ingester.replicas`" -}}
{{- end -}}
{{- end }}
