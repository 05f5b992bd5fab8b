{{- if (.Values.networkPolicy).enabled -}}
{{- $name := .Release.Name -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
spec:
  podSelector:
    matchLabels: {app: {{ $name }}}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 7201}]
      from:
        - podSelector:
            matchLabels: {app: {{ $name }}}
    - ports: [{port: 7101}, {port: 7301}]
      {{- with .Values.networkPolicy.clients }}
      from:
        - podSelector:
            matchExpressions:
              - {key: app, operator: In, values: [{{ $name }}, {{ $name }}-backup, {{ $name }}-archiver]}
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
