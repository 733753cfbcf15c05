{{- /* What `tidemark cluster` needs, as {name: volume}. Each volume is mounted at /etc/tidemark/NAME.
A pod has its configuration in an annotation. A ConfigMap would change under the old pods of a rolling upgrade, and one that restarted could
find a file that is invalid, or that names a Secret which it lacks. */ -}}
{{- define "tidemark.clusterFiles" -}}
config: {downwardAPI: {items: [{path: tidemark.yaml, fieldRef: {fieldPath: "metadata.annotations['tidemark/config']"}}]}}
{{- with .Values.tls.secret }}
tls: {secret: {secretName: {{ . }}}}
{{- end }}
{{- with .Values.joinToken.secret }}
join: {secret: {secretName: {{ . }}}}
{{- end }}
{{- with include "tidemark.ownJoinSecret" . }}
{{- /* With `items`, a pod waits until Kubernetes has filled in the token. */}}
join: {secret: {secretName: {{ . }}, items: [{key: token, path: token}]}}
{{- end }}
{{- end }}

{{- define "tidemark.mounts" -}}
{{- range $name, $_ := . }}
- {name: {{ $name }}, mountPath: /etc/tidemark/{{ $name }}, readOnly: true}
{{- end }}
{{- end }}

{{- define "tidemark.volumes" -}}
{{- range $name, $volume := . }}
- {{ merge (dict "name" $name) $volume | toJson }}
{{- end }}
{{- end }}

{{- /* The template of a role's pods. Takes {root, role}. For roles that keep data, and for scrapers, the volume `data` is a claim of the StatefulSet. */ -}}
{{- define "tidemark.pod" -}}
{{- $root := .root -}}
{{- $role := .role -}}
{{- $settings := index .root.Values .role -}}
{{- $name := include "tidemark.fullname" .root -}}
{{- $keepsData := has .role (list "ingester" "single") -}}
{{- $files := include "tidemark.clusterFiles" .root | fromYaml -}}
{{- with .root.Values.web.secret }}{{ $_ := set $files "web" (dict "secret" (dict "secretName" .)) }}{{ end -}}
{{- /* Other roles do without the rules, so that they are not restarted for new ones. */ -}}
{{- $hasRules := and .root.Values.rules (has .role (list "ruler" "single")) -}}
{{- if $hasRules }}{{ $_ := set $files "rules" (dict "configMap" (dict "name" (printf "%s-rules" $name))) }}{{ end -}}
{{- $hasPrometheus := and (include "tidemark.hasPrometheusFiles" .root) (has .role (list "scraper" "ruler" "single")) -}}
{{- $prometheusVolumes := ternary (include "tidemark.prometheusVolumes" .root | fromJsonArray) list (has .role (list "scraper" "ruler" "single")) -}}
{{- $hasOperator := and (.root.Values.operator).spec (has .role (list "scraper" "ruler" "single")) -}}
{{- if $hasOperator -}}
{{- $item := dict "path" "operator.yaml" "fieldRef" (dict "fieldPath" "metadata.annotations['tidemark/operator']") -}}
{{- $_ := set $files "operator" (dict "downwardAPI" (dict "items" (list $item))) -}}
{{- end -}}
{{- $hasDashboards := and .root.Values.dashboards.configMap (has .role (list "querier" "single")) -}}
{{- if $hasDashboards }}{{ $_ := set $files "dashboards" (dict "configMap" (dict "name" .root.Values.dashboards.configMap)) }}{{ end -}}
metadata:
  labels: {{- include "tidemark.release" $root | nindent 4 }}
    app.kubernetes.io/component: {{ $role }}
    {{- with $root.Values.podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  annotations:
    tidemark/config: |
      {{- include "tidemark.config" $root | nindent 6 }}
    {{- if $hasRules }}
    checksum/rules: {{ toJson $root.Values.rules | sha256sum }}
    {{- end }}
    {{- if $hasPrometheus }}
    checksum/prometheus: {{ toJson $root.Values.prometheus.files | sha256sum }}
    {{- end }}
    {{- if $hasOperator }}
    tidemark/operator: {{ set (deepCopy $root.Values.operator.spec) "namespace" ($root.Values.operator.spec.namespace | default $root.Release.Namespace) | toJson | toJson }}
    {{- end }}
    {{- with $settings.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  serviceAccountName: {{ include "tidemark.serviceAccount" $root }}
  automountServiceAccountToken: {{ not (not (or $hasPrometheus $hasOperator (eq $role "ingester"))) }}
  {{- with $root.Values.imagePullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  # The last checkpoint takes as long as the disk needs for the samples in memory. Other roles only finish their requests.
  {{- $stopSeconds := ternary 300 60 $keepsData }}
  terminationGracePeriodSeconds: {{ add $stopSeconds (ternary $root.Values.ingester.drainTimeoutSeconds 0 (eq $role "ingester") | int64) }}
  securityContext: {{ $root.Values.podSecurityContext | default dict | toJson }}
  {{- if $settings.spread }}
  topologySpreadConstraints:
    {{- range $key, $unsatisfiable := dict "kubernetes.io/hostname" $settings.spread "topology.kubernetes.io/zone" "ScheduleAnyway" }}
    - maxSkew: 1
      topologyKey: {{ $key }}
      whenUnsatisfiable: {{ $unsatisfiable }}
      labelSelector:
        matchLabels: {{- include "tidemark.release" $root | nindent 10 }}
          app.kubernetes.io/component: {{ $role }}
    {{- end }}
  {{- end }}
  {{- with pick $settings "nodeSelector" "tolerations" "affinity" "priorityClassName" }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  {{- with $settings.initContainers }}
  initContainers: {{- toYaml . | nindent 4 }}
  {{- end }}
  containers:
    - name: tidemark
      image: {{ include "tidemark.image" $root }}
      imagePullPolicy: {{ $root.Values.image.pullPolicy }}
      command:
        - /usr/bin/tidemark
        - run
        - --config.file=/etc/tidemark/config/tidemark.yaml
        - --data-dir=/var/lib/tidemark/data
        {{- if ne $role "single" }}
        - --target={{ $role }}
        {{- end }}
        {{- if eq $role "ingester" }}
        - --advertise=$(POD_NAME).{{ $name }}-ingester:9095
        - --set=cluster.activate_on_start=true
        {{- end }}
        {{- if has $role (list "ingester" "querier") }}
        - --zone=$(ZONE)
        {{- end }}
        {{- if $hasPrometheus }}
        - --prometheus.config={{ include "tidemark.prometheusDirectory" $root }}/prometheus.yml
        {{- end }}
        {{- if $hasOperator }}
        - --operator.config=/etc/tidemark/operator/operator.yaml
        {{- end }}
        {{- if $hasDashboards }}
        - --set=dashboards.directory=/etc/tidemark/dashboards
        {{- end }}
        {{- if and (has $role (list "querier" "single")) (not ($root.Values.config.http).status_scrape_interval) }}
        {{- with include "tidemark.scrapeInterval" $root }}
        - --set=http.status_scrape_interval={{ . }}
        {{- end }}
        {{- end }}
      env:
        # Without this key, the pod does not start: see safeguards.yaml.
        - name: INSTALLATION
          valueFrom: {configMapKeyRef: {name: {{ include "tidemark.installation" $root }}, key: {{ include "tidemark.statefulSet" $root }}}}
        {{- if eq $role "ingester" }}
        - name: POD_NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
        {{- end }}
        {{- if has $role (list "ingester" "querier") }}
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        # Kubernetes copies this label from the node since version 1.35. Before, it is empty.
        - name: ZONE
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
        {{- end }}
        {{- with $root.Values.env }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- $s3 := and $root.Values.s3.secret (not (has $role (list "distributor" "scraper"))) }}
      {{- if or $s3 $root.Values.envFrom }}
      envFrom:
        {{- if $s3 }}
        - secretRef: {name: {{ $root.Values.s3.secret }}}
        {{- end }}
        {{- with $root.Values.envFrom }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- end }}
      ports:
        - {name: http, containerPort: 9009}
        {{- if eq $role "ingester" }}
        - {name: rpc, containerPort: 9095}
        - {name: streams, containerPort: 9096}
        {{- end }}
        {{- if has $role (list "distributor" "single") }}
        {{- range $portName, $receiver := include "tidemark.receiverPorts" $root | fromYaml }}
        - {name: {{ $portName }}, containerPort: {{ $receiver.port }}, protocol: {{ $receiver.protocol }}}
        {{- end }}
        {{- end }}
      {{- if eq $role "ingester" }}
      # Moves the data away before a scale-in. Before a restart, it waits for other ingesters that are down.
      lifecycle:
        preStop:
          exec:
            command: [/usr/bin/tidemark, cluster, pre-stop, --timeout=1h, --config.file=/etc/tidemark/config/tidemark.yaml]
      {{- end }}
      # The port opens when the process has found its cluster, or has read its data. That may take long, later answers may not.
      {{- $scheme := ternary "HTTPS" "HTTP" $root.Values.web.https }}
      startupProbe: {httpGet: {path: /-/healthy, port: http, scheme: {{ $scheme }}}, periodSeconds: 2, failureThreshold: 900, terminationGracePeriodSeconds: {{ $stopSeconds }}}
      livenessProbe: {httpGet: {path: /-/healthy, port: http, scheme: {{ $scheme }}}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6, terminationGracePeriodSeconds: {{ $stopSeconds }}}
      readinessProbe: {httpGet: {path: /-/ready, port: http, scheme: {{ $scheme }}}, periodSeconds: 2, timeoutSeconds: 5}
      resources: {{- toYaml $settings.resources | nindent 8 }}
      securityContext: {{ $root.Values.containerSecurityContext | default dict | toJson }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/tidemark}
        {{- include "tidemark.mounts" $files | trim | nindent 8 }}
        {{- range $prometheusVolumes }}
        - {name: {{ .name }}, mountPath: {{ quote .path }}, readOnly: true}
        {{- end }}
        {{- with $root.Values.volumeMounts }}{{ toYaml . | nindent 8 }}{{ end }}
        {{- with $settings.extraVolumeMounts }}{{ toYaml . | nindent 8 }}{{ end }}
    {{- with $settings.extraContainers }}{{ toYaml . | nindent 4 }}{{ end }}
  volumes:
    {{- if not (or $keepsData (eq $role "scraper")) }}
    - {name: data, emptyDir: {}}
    {{- end }}
    {{- include "tidemark.volumes" $files | trim | nindent 4 }}
    {{- range $prometheusVolumes }}
    - {{ merge (dict "name" .name) .volume | toJson }}
    {{- end }}
    {{- with $root.Values.volumes }}{{ toYaml . | nindent 4 }}{{ end }}
    {{- with $settings.extraVolumes }}{{ toYaml . | nindent 4 }}{{ end }}
{{- end }}
