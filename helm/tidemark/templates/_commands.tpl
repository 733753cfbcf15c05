{{- /* The specification of a pod that runs one command. Takes {root, args, files}, with files as in "tidemark.clusterFiles". */ -}}
{{- define "tidemark.command" -}}
{{- $values := .root.Values -}}
restartPolicy: Never
serviceAccountName: {{ include "tidemark.serviceAccount" .root }}
automountServiceAccountToken: false
imagePullSecrets: {{ toJson $values.imagePullSecrets }}
tolerations: {{ ternary $values.single $values.ingester (eq $values.mode "single") | dig "tolerations" list | toJson }}
securityContext: {{ $values.podSecurityContext | default dict | toJson }}
containers:
  - name: tidemark
    image: {{ include "tidemark.image" .root }}
    imagePullPolicy: {{ $values.image.pullPolicy }}
    command: {{ prepend .args "/usr/bin/tidemark" | toJson }}
    env: {{ toJson $values.env }}
    envFrom: {{ toJson $values.envFrom }}
    securityContext: {{ $values.containerSecurityContext | default dict | toJson }}
    volumeMounts: {{ concat (include "tidemark.mounts" .files | fromYamlArray) $values.volumeMounts | default list | toJson }}
volumes: {{ concat (include "tidemark.volumes" .files | fromYamlArray) $values.volumes | default list | toJson }}
{{- end }}

{{- /* The same for `tidemark cluster`. Takes {root, args}. The pod needs "tidemark.clusterAnnotation", which holds its configuration. */ -}}
{{- define "tidemark.clusterCommand" -}}
{{- $files := include "tidemark.clusterFiles" .root | fromYaml -}}
{{- $args := concat (list "cluster") .args (list "--config.file=/etc/tidemark/config/tidemark.yaml") -}}
{{- include "tidemark.command" (dict "root" .root "args" $args "files" $files) -}}
{{- end }}

{{- define "tidemark.clusterAnnotation" -}}
tidemark/config: {{ pick (include "tidemark.config" . | fromYaml) "cluster" | toYaml | quote }}
{{- end }}
