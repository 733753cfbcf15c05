{{- /* Is not empty if there is a prometheus.yml. */ -}}
{{- define "tidemark.hasPrometheusFiles" -}}
{{- if or (.Values.prometheus).files (.Values.prometheus).secret }}true{{ end }}
{{- end }}

{{- /* Is not empty if there are scrapers. */ -}}
{{- define "tidemark.scrapes" -}}
{{- if or (include "tidemark.hasPrometheusFiles" .) (.Values.operator).spec }}true{{ end }}
{{- end }}

{{- /* An upgrade with --reuse-values does not see the defaults of new values. */ -}}
{{- define "tidemark.prometheusDirectory" -}}
{{- (.Values.prometheus).directory | default "/etc/tidemark/prometheus" | clean }}
{{- end }}

{{- /* The key in a Secret for the path of a file. A key cannot have a slash. */ -}}
{{- define "tidemark.fileKey" -}}
{{- if regexMatch "^[-._a-zA-Z0-9]+$" . }}{{ . }}{{ else }}{{ sha256sum . }}{{ end }}
{{- end }}

{{- /* The volumes of scrapers and rulers with prometheus.yml and the files that it names, as a JSON list of {name, path, volume}. */ -}}
{{- define "tidemark.prometheusVolumes" -}}
{{- $volumes := list -}}
{{- if include "tidemark.hasPrometheusFiles" . -}}
{{- $secret := dict "secretName" (.Values.prometheus.secret | default (printf "%s-prometheus" (include "tidemark.fullname" .))) -}}
{{- range $file, $_ := .Values.prometheus.files -}}
{{- $_ := set $secret "items" (append ($secret.items | default list) (dict "key" (include "tidemark.fileKey" $file) "path" $file)) -}}
{{- end -}}
{{- $volumes = list (dict "name" "prometheus" "path" (include "tidemark.prometheusDirectory" .) "volume" (dict "secret" $secret)) -}}
{{- end -}}
{{- range $i, $mount := (.Values.prometheus).mounts -}}
{{- $volume := ternary (dict "secret" (dict "secretName" $mount.secret)) (dict "configMap" (dict "name" $mount.configMap)) (hasKey $mount "secret") -}}
{{- $volumes = append $volumes (dict "name" (printf "prometheus-%d" $i) "path" $mount.path "volume" $volume) -}}
{{- end -}}
{{- toJson $volumes -}}
{{- end }}
