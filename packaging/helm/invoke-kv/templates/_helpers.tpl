{{/* Formats a value for a configuration file. Helm would print a large number with an exponent. */}}
{{- define "invoke-kv.setting" -}}
{{ if kindIs "bool" . }}{{ ternary "yes" "no" . }}{{ else if kindIs "string" . }}{{ . }}{{ else }}{{ int64 . }}{{ end }}
{{- end }}

{{- define "invoke-kv.pods" -}}
{{ ternary .Values.nodes .Values.pods (kindIs "invalid" .Values.pods) | int }}
{{- end }}

{{- define "invoke-kv.authSecret" -}}
{{ .Values.auth.secretName | default (printf "%s-secrets" .Release.Name) }}
{{- end }}

{{/* `helm upgrade --reuse-values` omits the defaults of values that the installed chart did not have. Templates therefore
read newer groups as `(.Values.group).key`, which tolerates a missing group, and repeat their defaults. */}}
{{- define "invoke-kv.serviceAccount" -}}
{{ (.Values.serviceAccount).name | default (ternary "" .Release.Name (not (.Values.serviceAccount).create)) }}
{{- end }}

{{- define "invoke-kv.affinity" -}}
{{ (.Values.service).sessionAffinity | default (ternary "None" "ClientIP" (eq (toString (.Values.service).type) "LoadBalancer")) }}
{{- end }}

{{/* The action of a probe; the arguments are `root` and `path`. The kubelet cannot present a client certificate, but a
request from within the pod needs none. */}}
{{- define "invoke-kv.probe" -}}
{{- if eq (toString .root.Values.config.tls_clients) "required" -}}
exec: {command: [invoke-kv-ready, {{ .path }}]}
timeoutSeconds: 5
{{- else -}}
httpGet: {path: {{ .path }}, port: http, scheme: {{ ternary "HTTP" "HTTPS" (empty .root.Values.tls.secretName) }}}
{{- end }}
{{- end }}

{{/* Empty if backups are disabled. */}}
{{- define "invoke-kv.backupTarget" -}}
{{ if .Values.backup.claimName }}/var/backups/invoke-kv{{ else }}{{ .Values.backup.target }}{{ end }}
{{- end }}

{{/* The fields that all pods share. They satisfy the `restricted` Pod Security Standard. */}}
{{- define "invoke-kv.pod" -}}
enableServiceLinks: false
automountServiceAccountToken: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with include "invoke-kv.serviceAccount" . }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- end }}

{{- define "invoke-kv.container" -}}
image: {{ .Values.image.repository }}
{{- with .Values.image.tag | default .Chart.AppVersion }}:{{ include "invoke-kv.setting" . }}{{ end }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* Points the invoke-kv command at the cluster. It discovers the nodes beyond these seeds. */}}
{{- define "invoke-kv.clientEnv" -}}
{{- $seeds := list }}
{{- range until (min .Values.nodes 8 | int) }}
{{- $seeds = append $seeds (printf "%s-%d.%s-nodes:7101" $.Release.Name . $.Release.Name) }}
{{- end -}}
- {name: INVOKE_KV_SERVER, value: "{{ if .Values.tls.secretName }}rediss://{{ end }}{{ join "," $seeds }}"}
{{- if .Values.tls.secretName }}
- {name: INVOKE_KV_CA_FILE, value: /etc/invoke-kv/tls/ca.crt}
{{- end }}
{{- if .Values.tls.clientSecretName }}
- {name: INVOKE_KV_CERT_FILE, value: /etc/invoke-kv/client-tls/tls.crt}
- {name: INVOKE_KV_KEY_FILE, value: /etc/invoke-kv/client-tls/tls.key}
{{- end }}
{{- end }}

{{/* The nodes mount these too, for restores and for `cluster recover --from`. */}}
{{- define "invoke-kv.backupMounts" -}}
- {name: backup-settings, mountPath: /etc/invoke-kv/backup, readOnly: true}
- {name: scratch, mountPath: /var/tmp}
{{- if .Values.backup.claimName }}
- {name: backups, mountPath: /var/backups/invoke-kv}
{{- end }}
{{- end }}

{{- define "invoke-kv.backupVolumes" -}}
- name: backup-settings
  projected:
    defaultMode: 288 # 0440
    sources:
      - configMap: {name: {{ .Release.Name }}-backup}
      {{- with .Values.backup.secretName }}
      - secret: {name: {{ quote . }}}
      {{- end }}
- name: scratch
  emptyDir: {sizeLimit: {{ .Values.backup.scratchSize }}}
{{- with .Values.backup.claimName }}
- name: backups
  persistentVolumeClaim: {claimName: {{ quote . }}}
{{- end }}
{{- end }}

{{/* The pod of a backup job or of the archiver. The arguments are `root`, `name` and `command`. */}}
{{- define "invoke-kv.backupPod" -}}
{{- $values := .root.Values -}}
{{ include "invoke-kv.pod" .root }}
# The cluster reports backup failures by host name, so the name must be the same in every run.
hostname: {{ .root.Release.Name }}-{{ .name }}
containers:
  - name: {{ .name }}
    {{- include "invoke-kv.container" .root | nindent 4 }}
    command: [invoke-kv, {{ join ", " .command }}, /etc/invoke-kv/backup/backup.conf]
    env:
      {{- include "invoke-kv.clientEnv" .root | nindent 6 }}
      - {name: INVOKE_KV_USER, value: {{ $values.backup.user | default "admin" | quote }}}
      - {name: INVOKE_KV_SECRET_FILE, value: /etc/invoke-kv/{{ if $values.backup.user }}backup/secret{{ else }}secrets/admin{{ end }}}
    resources: {{- toYaml $values.backup.resources | nindent 6 }}
    volumeMounts:
      {{- include "invoke-kv.backupMounts" .root | nindent 6 }}
      {{- if not $values.backup.user }}
      - {name: secrets, mountPath: /etc/invoke-kv/secrets, readOnly: true}
      {{- end }}
      {{- if $values.tls.secretName }}
      - {name: tls, mountPath: /etc/invoke-kv/tls, readOnly: true}
      {{- end }}
      {{- if $values.tls.clientSecretName }}
      - {name: client-tls, mountPath: /etc/invoke-kv/client-tls, readOnly: true}
      {{- end }}
volumes:
  {{- include "invoke-kv.backupVolumes" .root | nindent 2 }}
  {{- if not $values.backup.user }}
  - name: secrets
    secret: {secretName: {{ include "invoke-kv.authSecret" .root }}, defaultMode: 288} # 0440
  {{- end }}
  {{- with $values.tls.clientSecretName }}
  - name: client-tls
    secret: {secretName: {{ quote . }}, defaultMode: 288}
  {{- end }}
  {{- with $values.tls.secretName }}
  - name: tls
    secret: {secretName: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}
  {{- end }}
{{- end }}
