{{- if include "tidemark.scrapes" . }}
{{- $name := include "tidemark.fullname" $ }}
{{- with .Values.prometheus.files }}
{{- if $.Values.prometheus.secret }}{{ fail "set either prometheus.files or prometheus.secret" }}{{ end }}
{{- if not (hasKey . "prometheus.yml") }}{{ fail "prometheus.files needs the key prometheus.yml" }}{{ end }}
# This is a Secret, because such files often have passwords.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-prometheus
  labels: {{- include "tidemark.labels" $ | nindent 4 }}
data:
  {{- range $file, $content := . }}
  {{ include "tidemark.fileKey" $file | quote }}: {{ ternary $content (toYaml $content) (kindIs "string" $content) | b64enc | quote }}
  {{- end }}
{{- end }}
{{- if $.Values.prometheus.rbac }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $.Release.Namespace }}-{{ $name }}
  labels: {{- include "tidemark.labels" $ | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [endpoints, namespaces, nodes, pods, services], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingresses], verbs: [list, watch]}
  # For the metrics of kubelets and of the API server.
  - {apiGroups: [""], resources: [nodes/metrics], verbs: [get]}
  {{- if $.Values.prometheus.nodesProxy }}
  - {apiGroups: [""], resources: [nodes/proxy], verbs: [get]}
  {{- end }}
  - {nonResourceURLs: [/metrics, /metrics/slis], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $.Release.Namespace }}-{{ $name }}
  labels: {{- include "tidemark.labels" $ | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $.Release.Namespace }}-{{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "tidemark.serviceAccount" $ }}, namespace: {{ $.Release.Namespace }}}
{{- end }}
{{- end }}
