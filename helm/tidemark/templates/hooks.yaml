{{- /* If an upgrade removes ingesters, their data is moved to the others first. If that fails, the upgrade changes nothing. */ -}}
{{- with include "tidemark.removed" . | fromJsonArray }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "tidemark.fullname" $ }}-drain
  labels: {{- include "tidemark.labels" $ | nindent 4 }}
    app.kubernetes.io/component: drain
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  template:
    metadata:
      labels: {{- include "tidemark.release" $ | nindent 8 }}
        app.kubernetes.io/component: drain
    spec:
      restartPolicy: OnFailure
      serviceAccountName: {{ include "tidemark.serviceAccount" $ }}
      automountServiceAccountToken: false
      {{- with $.Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext: {{ include "tidemark.podSecurity" $ }}
      # All ingesters are told before the first one is waited for. Otherwise its data could move to one that is removed, too.
      initContainers:
        {{- range $n, $address := . }}
        - {{- include "tidemark.clusterCommand" (dict "root" $ "name" (printf "begin-%d" $n) "args" (list "drain" $address)) | nindent 10 }}
        {{- end }}
      containers:
        {{- range $n, $address := . }}
        - {{- include "tidemark.clusterCommand" (dict "root" $ "name" (printf "wait-%d" $n) "args" (list "drain" $address "--wait" "--timeout=1d")) | nindent 10 }}
        {{- end }}
      volumes: {{- include "tidemark.volumes" (include "tidemark.clusterFiles" $ | fromYaml) | trim | nindent 8 }}
{{- end }}
