{{- /* The rights for the resources of the Prometheus Operator: only the selected kinds, and only where they are selected. */ -}}
{{- if and (.Values.operator).spec (ne (.Values.prometheus).rbac false) }}
{{- $spec := .Values.operator.spec }}
{{- $own := $spec.namespace | default .Release.Namespace }}
{{- /* The resources that may be read in each namespace, and with the key * in all. */}}
{{- $kinds := dict }}
{{- range $field, $resource := dict "serviceMonitor" "servicemonitors" "podMonitor" "podmonitors" "probe" "probes" "scrapeConfig" "scrapeconfigs" "rule" "prometheusrules" }}
{{- if kindIs "map" (get $spec (print $field "Selector")) }}
{{- $where := ternary "*" $own (kindIs "map" (get $spec (print $field "NamespaceSelector"))) }}
{{- $_ := set $kinds $where (append (get $kinds $where | default list) $resource) }}
{{- end }}
{{- end }}
{{- $withSecrets := .Values.operator.secretNamespaces | default list }}
{{- $name := printf "%s-%s-operator" .Release.Namespace (include "tidemark.fullname" .) }}
{{- range $where := concat (keys $kinds) $withSecrets | uniq | sortAlpha }}
{{- $kind := ternary "ClusterRole" "Role" (eq $where "*") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata:
  name: {{ $name }}
  {{- if ne $where "*" }}
  namespace: {{ $where | quote }}
  {{- end }}
  labels: {{- include "tidemark.labels" $ | nindent 4 }}
rules:
  {{- with get $kinds $where }}
  - {apiGroups: [monitoring.coreos.com], resources: {{ toJson . }}, verbs: [list, watch]}
  {{- end }}
  {{- if has $where $withSecrets }}
  - {apiGroups: [""], resources: [configmaps, secrets], verbs: [list, watch]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata:
  name: {{ $name }}
  {{- if ne $where "*" }}
  namespace: {{ $where | quote }}
  {{- end }}
  labels: {{- include "tidemark.labels" $ | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $kind }}, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "tidemark.serviceAccount" $ }}, namespace: {{ $.Release.Namespace }}}
{{- end }}
{{- end }}
