{{- /* Rejects combinations of values that values.schema.json cannot explain well. */}}
{{- $backup := .Values.backup }}
{{- if gt (len .Release.Name) 45 }}
{{- fail "the release name must have at most 45 characters, because the name of the CronJob is derived from it" }}
{{- end }}
{{- if gt (include "invoke-kv.pods" . | int) (int .Values.nodes) }}
{{- fail "pods must not exceed nodes: raise nodes first" }}
{{- end }}
{{- if and $backup.target $backup.claimName }}
{{- fail "set either backup.target or backup.claimName, not both" }}
{{- end }}
{{- if and (or $backup.target $backup.encrypt $backup.user) (not $backup.secretName) }}
{{- fail "backup.target, backup.encrypt and backup.user require backup.secretName" }}
{{- end }}
{{- if and .Values.restore.enabled (not (include "invoke-kv.backupTarget" .)) }}
{{- fail "restore.enabled requires backup.target or backup.claimName" }}
{{- end }}
{{- if and (hasPrefix "https:" .Values.publicUrl) (not .Values.tls.secretName) }}
{{- fail "an https:// publicUrl requires tls.secretName, because the nodes then refuse plaintext HTTP" }}
{{- end }}
{{- if and .Values.serviceMonitor.enabled .Values.tls.secretName (not .Values.serviceMonitor.secretName) }}
{{- fail "with TLS, metrics require a credential: set serviceMonitor.secretName" }}
{{- end }}
{{- if and (eq (toString .Values.config.tls_clients) "required") (not .Values.tls.clientSecretName) }}
{{- fail "config.tls_clients=required needs tls.clientSecretName, because the pods are also clients" }}
{{- end }}
{{- if and .Values.tls.clientSecretName (not .Values.tls.secretName) }}
{{- fail "tls.clientSecretName requires tls.secretName" }}
{{- end }}
{{- if (.Values.podLabels).app }}
{{- fail "podLabels.app is managed by the chart and cannot be set" }}
{{- end }}
{{- range splitList " " "node node_id data_dir http_public_url auth admin_token_file insecure_listen tls tls_cert tls_key peer_tls peer_tls_cert peer_tls_key peer_tls_ca" }}
{{- if hasKey $.Values.config . }}
{{- fail (printf "config.%s is managed by the chart and cannot be set" .) }}
{{- end }}
{{- end }}
{{- /* The Services and probes rely on these ports, and the pods share one configuration. */}}
{{- range $key, $port := dict "listen" 7101 "peer_listen" 7201 "http_listen" 7301 }}
{{- $allowed := list (printf "0.0.0.0:%d" $port) (printf "[::]:%d" $port) }}
{{- if and (hasKey $.Values.config $key) (not (has (get $.Values.config $key) $allowed)) }}
{{- fail (printf "config.%s must be %s" $key (join " or " $allowed)) }}
{{- end }}
{{- end }}
{{- /* `lookup` finds nothing in `helm template`. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $known := dig "metadata" "annotations" "invoke-kv/nodes" .spec.replicas . | int }}
{{- if and .spec.replicas (gt (include "invoke-kv.pods" $ | int) $known) }}
{{- fail (printf "the running pods know only %d nodes: first upgrade with --set pods=%d, and wait for the rollout" $known $known) }}
{{- end }}
{{- /* An upgrade that omits the earlier values would otherwise stop several voters at once. */}}
{{- if lt (add1 $.Values.nodes) (int .spec.replicas) }}
{{- fail (printf "%d pods are running, but nodes is %d: remove one node at a time, after `invoke-kv cluster remove`" (int .spec.replicas) (int $.Values.nodes)) }}
{{- end }}
{{- end }}
