{{- if include "invoke-kv.backupTarget" . }}
{{- $name := .Release.Name }}
{{- /* A backup of a restored cluster would change what the remaining pods restore. */}}
{{- $paused := or .Values.restore.enabled (eq (include "invoke-kv.pods" .) "0") -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-backup
data:
  backup.conf: |
    target = {{ include "invoke-kv.backupTarget" . }}
    scratch = /var/tmp
    {{- if .Values.backup.target }}
    credentials = /etc/invoke-kv/backup/credentials
    {{- end }}
    {{- if .Values.backup.encrypt }}
    key_file = /etc/invoke-kv/backup/key
    {{- end }}
    {{- range $key, $value := .Values.backup.settings }}
    {{ $key }} = {{ include "invoke-kv.setting" $value }}
    {{- end }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
spec:
  schedule: {{ quote .Values.backup.schedule }}
  suspend: {{ $paused }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # The next scheduled job is the retry.
      backoffLimit: 0
      template:
        metadata:
          labels: {app: {{ $name }}-backup}
        spec:
          restartPolicy: Never
          {{- include "invoke-kv.backupPod" (dict "root" . "name" "backup" "command" (list "backup" "--scheduled")) | nindent 10 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-archiver
spec:
  replicas: {{ ternary 0 1 $paused }}
  selector:
    matchLabels: {app: {{ $name }}-archiver}
  template:
    metadata:
      labels: {app: {{ $name }}-archiver}
      # Restarts the archiver when its settings change.
      annotations: {invoke-kv/settings: {{ toJson .Values.backup | sha256sum | quote }}}
    spec:
      {{- include "invoke-kv.backupPod" (dict "root" . "name" "archiver" "command" (list "archive")) | nindent 6 }}
{{- end }}
