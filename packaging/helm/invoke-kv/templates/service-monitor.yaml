{{- if .Values.serviceMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{ toJson .Values.serviceMonitor.labels }}
spec:
  selector:
    matchLabels: {app: {{ .Release.Name }}}
  endpoints:
    # Only the headless service has this port, so each pod is scraped once.
    - port: metrics
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval }}
      {{- with .Values.tls.secretName }}
      scheme: https
      tlsConfig:
        serverName: {{ $.Release.Name }}
        ca:
          secret: {name: {{ quote . }}, key: ca.crt}
        {{- with $.Values.tls.clientSecretName }}
        cert:
          secret: {name: {{ quote . }}, key: tls.crt}
        keySecret: {name: {{ quote . }}, key: tls.key}
        {{- end }}
      basicAuth:
        username: {name: {{ quote $.Values.serviceMonitor.secretName }}, key: username}
        password: {name: {{ quote $.Values.serviceMonitor.secretName }}, key: password}
      {{- end }}
{{- end }}
