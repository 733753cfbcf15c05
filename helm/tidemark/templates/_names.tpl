{{- /* At most 30 characters, so that the names of pods and their labels are valid. */ -}}
{{- define "tidemark.fullname" -}}
{{- $chart := default .Chart.Name .Values.nameOverride -}}
{{- $name := contains $chart .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $chart) -}}
{{- default $name .Values.fullnameOverride | trunc 30 | trimSuffix "-" -}}
{{- end }}

{{- define "tidemark.serviceAccount" -}}
{{- default (ternary (include "tidemark.fullname" .) "default" .Values.serviceAccount.create) .Values.serviceAccount.name -}}
{{- end }}

{{- define "tidemark.image" -}}
{{ .Values.image.repository }}:{{ default .Chart.AppVersion .Values.image.tag }}
{{- end }}

{{- define "tidemark.release" -}}
app.kubernetes.io/name: {{ default .Chart.Name .Values.nameOverride }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "tidemark.labels" -}}
{{ include "tidemark.release" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "tidemark.statefulSet" -}}
{{ include "tidemark.fullname" . }}{{ if eq .Values.mode "cluster" }}-ingester{{ end }}
{{- end }}

{{- /* The ConfigMap that names the StatefulSet with the data. No value changes its name. */ -}}
{{- define "tidemark.installation" -}}
{{ .Release.Name }}-{{ .Chart.Name }}-installation
{{- end }}

{{- /* The name of the Secret in join.yaml, if the chart makes the join token. */ -}}
{{- define "tidemark.ownJoinSecret" -}}
{{- if and (eq .Values.mode "cluster") .Values.joinToken.create (not .Values.joinToken.secret) }}{{ include "tidemark.fullname" . }}-join-token{{ end -}}
{{- end }}

{{- /* The addresses of the first ingesters, separated by commas. Takes a list of the root and their number. */ -}}
{{- define "tidemark.addresses" -}}
{{- $name := include "tidemark.statefulSet" (first .) -}}
{{- range $n := until (last . | int) }}{{ if $n }},{{ end }}{{ $name }}-{{ $n }}.{{ $name }}:9095{{ end -}}
{{- end }}
