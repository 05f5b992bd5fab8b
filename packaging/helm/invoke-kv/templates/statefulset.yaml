{{- $name := .Release.Name }}
{{- $tls := .Values.tls.secretName }}
{{- $scheme := ternary "HTTP" "HTTPS" (empty $tls) }}
{{- $stopWait := .Values.stopWaitSeconds | default 600 | int }}
{{- $scrape := ternary (dict "prometheus.io/scrape" "true" "prometheus.io/port" "7301") (dict) (empty $tls) }}
{{- $backups := include "invoke-kv.backupTarget" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {app: {{ $name }}}
  annotations: {invoke-kv/nodes: "{{ .Values.nodes }}"}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ include "invoke-kv.pods" . }}
  # Bootstrap requires all pods to run.
  podManagementPolicy: Parallel
  # Some Kubernetes versions ignore this setting with the Parallel policy, so the preStop hook also paces a rollout.
  minReadySeconds: 10
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      labels: {{- merge (dict "app" $name) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      {{- with merge (dict) (.Values.podAnnotations | default dict) $scrape }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "invoke-kv.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ add $stopWait 60 }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: {{ $name }}}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: {{ .Values.zones.topologyKey }}
          whenUnsatisfiable: {{ .Values.zones.whenUnsatisfiable }}
          labelSelector:
            matchLabels: {app: {{ $name }}}
      containers:
        - name: node
          {{- include "invoke-kv.container" . | nindent 10 }}
          env:
            - name: INVOKE_KVD_NODE
              value: >-
                {{- range until (int .Values.nodes) }}{{ if . }},{{ end }}
                {{- $host := printf "%s-%d.%s-nodes" $name . $name }}
                {{ add1 . }} {{ $host }}:7101 {{ $host }}:7201
                {{- end }}
            # The node listens on IPv6 too if this address is of that family.
            - name: KV_POD_IP
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            - {name: INVOKE_KVD_AUTH, value: required}
            - {name: INVOKE_KVD_ADMIN_TOKEN_FILE, value: /etc/invoke-kv/secrets/admin}
            - {name: INVOKE_KVD_HTTP_PUBLIC_URL, value: {{ .Values.publicUrl | default (printf "%s://%s:7301" (lower $scheme) $name) | quote }}}
            {{- if $tls }}
            {{- range list "TLS" "PEER_TLS" }}
            - {name: INVOKE_KVD_{{ . }}, value: required}
            - {name: INVOKE_KVD_{{ . }}_CERT, value: /etc/invoke-kv/tls/tls.crt}
            - {name: INVOKE_KVD_{{ . }}_KEY, value: /etc/invoke-kv/tls/tls.key}
            {{- end }}
            - {name: INVOKE_KVD_PEER_TLS_CA, value: /etc/invoke-kv/tls/ca.crt}
            {{- if and (has .Values.config.tls_clients (list "optional" "required")) (not .Values.config.tls_ca) }}
            - {name: INVOKE_KVD_TLS_CA, value: /etc/invoke-kv/tls/ca.crt}
            {{- end }}
            {{- else }}
            - {name: INVOKE_KVD_INSECURE_LISTEN, value: "yes"}
            {{- end }}
            {{- range $key, $value := merge (deepCopy .Values.config) (dict "cluster" $name) }}
            - {name: INVOKE_KVD_{{ upper $key }}, value: {{ include "invoke-kv.setting" $value | quote }}}
            {{- end }}
            {{- if .Values.zones.fromPodLabel }}
            - name: INVOKE_KVD_ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['{{ .Values.zones.topologyKey }}']"}
            {{- end }}
            {{- if .Values.restore.enabled }}
            - {name: KV_RESTORE_FROM, value: /etc/invoke-kv/backup/backup.conf}
            - {name: KV_RESTORE_UNTIL, value: {{ quote .Values.restore.until }}}
            {{- with .Values.restore.cluster }}
            - {name: KV_RESTORE_CLUSTER, value: {{ quote . }}}
            {{- end }}
            {{- end }}
            # Settings for the invoke-kv command inside the pod.
            {{- include "invoke-kv.clientEnv" . | nindent 12 }}
            - {name: INVOKE_KV_USER, value: admin}
            - {name: INVOKE_KV_SECRET_FILE, value: /etc/invoke-kv/secrets/admin}
          ports:
            - {name: clients, containerPort: 7101}
            - {name: peers, containerPort: 7201}
            - {name: http, containerPort: 7301}
          readinessProbe:
            {{- include "invoke-kv.probe" (dict "root" . "path" "/readyz") | nindent 12 }}
            periodSeconds: 2
          # With the Parallel policy, a rollout can delete a pod while another is down. A ready node therefore waits until
          # the cluster can spare it. It then keeps serving until it has been removed from the service's endpoints.
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - timeout 5 invoke-kv-ready && invoke-kv cluster status --wait-healthy --within {{ $stopWait }}s; sleep 10
          # Recovering a large Raft log can take minutes, and a restore can take hours.
          startupProbe:
            {{- include "invoke-kv.probe" (dict "root" . "path" "/livez") | nindent 12 }}
            periodSeconds: 5
            failureThreshold: {{ ternary 17280 180 .Values.restore.enabled }}
          livenessProbe:
            {{- include "invoke-kv.probe" (dict "root" . "path" "/livez") | nindent 12 }}
            periodSeconds: 10
            failureThreshold: 6
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/invoke-kv}
            - {name: secrets, mountPath: /etc/invoke-kv/secrets, readOnly: true}
            {{- if $tls }}
            - {name: tls, mountPath: /etc/invoke-kv/tls, readOnly: true}
            {{- end }}
            {{- if .Values.tls.clientSecretName }}
            - {name: client-tls, mountPath: /etc/invoke-kv/client-tls, readOnly: true}
            {{- end }}
            {{- if $backups }}
            {{- include "invoke-kv.backupMounts" . | nindent 12 }}
            {{- end }}
      volumes:
        - name: secrets
          secret: {secretName: {{ include "invoke-kv.authSecret" . }}, defaultMode: 288} # 0440
        {{- if $tls }}
        - name: tls
          secret: {secretName: {{ quote $tls }}, defaultMode: 288}
        {{- end }}
        {{- with .Values.tls.clientSecretName }}
        - name: client-tls
          secret: {secretName: {{ quote . }}, defaultMode: 288}
        {{- end }}
        {{- if $backups }}
        {{- include "invoke-kv.backupVolumes" . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
