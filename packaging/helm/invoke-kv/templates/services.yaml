apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {app: {{ .Release.Name }}}
  {{- with (.Values.service).annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ (.Values.service).type | default "ClusterIP" }}
  {{- with (.Values.service).loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  {{- $affinity := include "invoke-kv.affinity" . }}
  sessionAffinity: {{ $affinity }}
  {{- if eq $affinity "ClientIP" }}
  # A worker can open a second connection long after its first, so use the longest timeout that Kubernetes allows.
  sessionAffinityConfig: {clientIP: {timeoutSeconds: 86400}}
  {{- end }}
  selector: {app: {{ .Release.Name }}}
  ports:
    - {name: clients, port: 7101}
    - {name: http, port: 7301}
---
# Publish DNS names before the pods are ready, because they must reach each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {app: {{ .Release.Name }}}
spec:
  selector: {app: {{ .Release.Name }}}
  clusterIP: None
  publishNotReadyAddresses: true
  ports:
    - {name: clients, port: 7101}
    - {name: peers, port: 7201}
    - {name: metrics, port: 7301}
