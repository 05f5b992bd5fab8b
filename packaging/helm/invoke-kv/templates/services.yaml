apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {app: {{ .Release.Name }}}
spec:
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
