apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {app: {{ .Release.Name }}}
spec:
  # Nodes find each other by the names of their pods. The names must resolve before the pods are
  # ready, because a node becomes ready only when it has found the others.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: {{ .Release.Name }}}
  ports:
    - {name: nodes, port: 7400, protocol: TCP}
    - {name: gossip, port: 7400, protocol: UDP}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-http
  labels: {app: {{ .Release.Name }}}
spec:
  selector: {app: {{ .Release.Name }}}
  ports:
    - {name: https, port: 7480, protocol: TCP}
